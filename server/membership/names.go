package membership

import (
	"cmp"
	"maps"
	"sync"

	"github.com/coordd/coordd/member"
)

// reservations has the names of admitted members that have not published them yet. The zero value is ready for use.
type reservations struct {
	mu    sync.Mutex
	names map[member.ID]string
}

// reserve records the name of a member before it is added. The name counts while that member is in the cluster. Records
// of members that have started or were removed are dropped.
func (r *reservations) reserve(id member.ID, name string, set *member.Set) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.names == nil {
		r.names = map[member.ID]string{}
	}
	maps.DeleteFunc(r.names, func(id member.ID, _ string) bool {
		m := set.Get(id)
		return set.Removed(id) || m != nil && m.Started()
	})
	r.names[id] = name
}

// check returns an error if one of the members has a name, or will publish it.
func (r *reservations) check(name string, members []*member.Member) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range members {
		if member.UniqueName(name) && cmp.Or(m.Name, r.names[m.ID]) == name {
			return member.NameTaken(name, m)
		}
	}
	return nil
}
