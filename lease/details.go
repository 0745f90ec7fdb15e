package lease

// MaxName is the longest name of a lease, in bytes.
const MaxName = 256

// Details are the properties of a lease that need format level 4. They do not change during its life.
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

func (t *Table) count(d Details, n int64) {
	if d.Implicit {
		t.implicit.Add(n)
	}
}

// Spent reports whether a lease is implicit and has no keys.
func (t *Table) Spent(id ID) bool {
	s := t.shard(id)
	s.mu.RLock()
	defer s.mu.RUnlock()
	e := s.leases[id]
	return e != nil && e.details.Implicit && len(e.keys.chunks) == 0
}

// DropDetails removes the details of all leases, which then live until they expire or are revoked. An earlier release
// would drop them at the next checkpoint, and so write other rows than this one.
func (t *Table) DropDetails() {
	for _, l := range t.List() {
		if t.Details(l.ID) == (Details{}) {
			continue
		}
		s := t.shard(l.ID)
		s.mu.Lock()
		s.leases[l.ID].details = Details{}
		s.mu.Unlock()
		t.save(l, Details{})
	}
	t.implicit.Store(0)
}
