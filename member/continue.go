package member

import (
	"maps"

	"github.com/coordd/coordd/mvcc/backend"
)

// KeepRemoved adds ids of members that were removed before [Set.Replace].
func (s *Set) KeepRemoved(ids []ID) {
	next := *s.cur.Load()
	next.removed = maps.Clone(next.removed)
	for _, id := range ids {
		next.removed[id] = struct{}{}
		s.b.Put(backend.BucketMembersRemoved, []byte(id.String()), []byte(removedValue))
	}
	s.cur.Store(&next)
}
