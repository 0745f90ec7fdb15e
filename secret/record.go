package secret

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxUses bounds the certificates in a record, and also its refusals.
	maxUses = 10_000
	// forgetAfter is the time, in milliseconds, for which a record keeps refusals, and idle certificates that have expired.
	forgetAfter = 45 * day
)

// Record has the credentials that a member has seen or refused. Its zero value is empty, and any goroutine may
// call its methods.
type Record struct {
	// OnNews, if not nil, is called for a certificate that is new to the record. It must not block.
	OnNews func()

	users atomic.Pointer[Users] // nil until Gate.Start

	mu      sync.Mutex
	used    map[ID]Use
	refused map[string]Use // by user
	changed bool
}

func (c Claim) id() ID { return ID{c.User, c.Secret, c.Issued.UnixMilli(), c.Expiry.UnixMilli()} }

// open notes a handshake. It adds no certificate, since the client has not proved yet that it has the key.
func (r *Record) open(c Claim) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if u, known := r.used[c.id()]; known {
		u.Opened = time.Now().UnixMilli()
		r.used[u.ID] = u
	}
}

// use notes an open connection.
func (r *Record) use(c Claim) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now().UnixMilli()
	u, known := r.used[c.id()]
	if !known {
		u = Use{
			ID:     c.id(),
			First:  now,
			Opened: now,
			Last:   now,
		}
	}
	u.Generation = c.Generation
	u.Pause = max(u.Pause, now-u.Last)
	u.Last = now
	put(r, &r.used, u.ID, u, !known)
}

// refuse notes a refusal, in place of the previous one of the same user.
func (r *Record) refuse(c Claim, reason string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now().UnixMilli()
	_, known := r.refused[c.User]
	put(r, &r.refused, c.User, Use{
		ID:      c.id(),
		First:   now,
		Opened:  now,
		Last:    now,
		Refusal: reason,
	}, !known)
}

// put stores an entry in a table of r, which is locked. A full table forgets its least important tenth.
func put[K comparable](r *Record, table *map[K]Use, key K, u Use, news bool) {
	if *table == nil {
		*table = map[K]Use{}
	}
	if (*table)[key], r.changed = u, true; len(*table) > maxUses {
		all := judge(slices.Collect(maps.Values(*table)), u.Last)
		if u.Refusal == "" {
			all = slices.DeleteFunc(all, r.revoked)
			sortByRank(all)
		} else {
			slices.SortFunc(all, newestFirst)
		}
		kept := map[ID]bool{}
		for _, u := range all[:min(len(all), maxUses*9/10)] {
			kept[u.ID] = true
		}
		maps.DeleteFunc(*table, func(_ K, u Use) bool { return !kept[u.ID] })
	}
	if news && r.OnNews != nil {
		r.OnNews()
	}
}

// revoked reports whether a certificate is known to be revoked.
func (r *Record) revoked(u Use) bool {
	users := r.users.Load()
	return users != nil && !users.accept(Claim{User: u.User, Generation: u.Generation})
}

func newestFirst(a, b Use) int { return cmp.Compare(b.Last, a.Last) }

// Saved is the content of a record in a file.
type Saved struct{ Used, Refused []Use }

// Check implements vfs.StateValue.
func (s Saved) Check() error {
	if max(len(s.Used), len(s.Refused)) > maxUses {
		return errors.New("it has too many entries")
	}
	return nil
}

func (r *Record) content() Saved {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now().UnixMilli()
	maps.DeleteFunc(r.used, func(_ ID, u Use) bool { return now-max(u.Last, u.Expiry) > forgetAfter })
	maps.DeleteFunc(r.refused, func(_ string, u Use) bool { return now-u.Last > forgetAfter })
	return Saved{slices.Collect(maps.Values(r.used)), slices.Collect(maps.Values(r.refused))}
}

// Save calls write if the record has changed since the last successful call. It holds no lock meanwhile.
func (r *Record) Save(write func(Saved) error) (err error) {
	r.mu.Lock()
	changed := r.changed
	r.changed = false
	r.mu.Unlock()
	if changed {
		err = write(r.content())
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.changed = r.changed || err != nil
	return err
}

// Restore replaces the content of the record. Times in the future become the present.
func (r *Record) Restore(s Saved) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.used = map[ID]Use{}
	r.refused = map[string]Use{}
	now := time.Now().UnixMilli()
	for _, u := range slices.Concat(s.Used, s.Refused) {
		u.First = min(u.First, now)
		u.Opened = min(u.Opened, now)
		u.Last = min(u.Last, now)
		if u.Refusal == "" {
			r.used[u.ID] = u
		} else {
			r.refused[u.User] = u
		}
	}
}
