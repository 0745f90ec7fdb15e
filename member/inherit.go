package member

import "github.com/coordd/coordd/mvcc/backend"

// Inherit is like [Set.Replace], for the members and the removed ids of a cluster of etcd.
func (s *Set) Inherit(members []*Member, removed []ID) {
	var all []Member
	for _, m := range members {
		all = append(all, *m)
	}
	s.Replace(all, false)
	next := *s.cur.Load()
	next.removed = make(map[ID]struct{})
	for _, id := range removed {
		next.removed[id] = struct{}{}
		s.b.Put(backend.BucketMembersRemoved, []byte(id.String()), []byte(removedValue))
	}
	s.cur.Store(&next)
}

// SetLevel sets the format level of data that no cluster uses yet.
func (s *Set) SetLevel(level Level) {
	if level == s.Level() {
		return
	}
	next := *s.cur.Load()
	next.level = level
	s.putOrigin(&next)
	s.cur.Store(&next)
}
