package lease

// MaxName is the longest name of a lease, in bytes.
const MaxName = 256

// Details are the properties of a lease that need format level 4 or 5. They do not change during its life.
type Details struct {
	// Name tells people who uses the lease.
	Name string
	// Implicit means that a put with a TTL has created the lease. It ends with its last key.
	Implicit bool
	// Owner is the user who was granted the lease. It is empty without authentication, and below format level 5.
	Owner string
}

// Details returns the details of a lease. They are empty if there is no such lease.
func (t *Table) Details(id ID) Details {
	s := t.shard(id)
	s.mu.RLock()
	defer s.mu.RUnlock()
	if e := s.leases[id]; e != nil {
		return e.details
	}
	return Details{}
}

// Implicit returns the number of implicit leases.
func (t *Table) Implicit() int64 { return t.implicit.Load() }

// count adds n leases to the counts. It returns d with the table's copy of the owner's name.
func (t *Table) count(d Details, n int64) Details {
	if d.Implicit {
		t.implicit.Add(n)
	}
	d.Owner = t.owners.add(d, n)
	return d
}

// Spent reports whether a lease is implicit and has no keys.
func (t *Table) Spent(id ID) bool {
	s := t.shard(id)
	s.mu.RLock()
	defer s.mu.RUnlock()
	e := s.leases[id]
	return e != nil && e.details.Implicit && e.keys.len() == 0
}

// DropDetails removes the details of all leases, which then live until they expire or are revoked. An earlier release
// would drop them at the next checkpoint, and so write other rows than this one.
func (t *Table) DropDetails() { t.replaceDetails(func(Details) Details { return Details{} }) }

// DropOwners is like [Table.DropDetails], but removes only the owners.
func (t *Table) DropOwners() {
	t.replaceDetails(func(d Details) Details { return Details{Name: d.Name, Implicit: d.Implicit} })
}

func (t *Table) replaceDetails(replace func(Details) Details) {
	for _, l := range t.List() {
		old := t.Details(l.ID)
		d := replace(old)
		if d == old {
			continue
		}
		t.count(old, -1)
		t.count(d, 1)
		s := t.shard(l.ID)
		s.mu.Lock()
		s.leases[l.ID].details = d
		s.mu.Unlock()
		t.save(l, d)
	}
}
