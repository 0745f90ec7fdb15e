package lock

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"
	"strings"
)

// maxCounted is the number of queues that Queues reads.
const maxCounted = 200

// Queues returns the number of waiters in the longest queues, from the keys of this member. Unlike
// [Service.Waiters], it counts the waiters at all members, and those that wait with a watch. There is no list of
// queues, so it looks for owner keys among leased, which yields each lease with each of its keys. It omits
// queues that it cannot read.
func (s *Service) Queues(ctx context.Context, leased iter.Seq2[int64, string]) map[string]int64 {
	owners := map[string]int{}
	for prefix := range ownerPrefixes(leased) {
		owners[strings.TrimSuffix(prefix, "/")]++
	}
	maps.DeleteFunc(owners, func(_ string, n int) bool { return n < 2 })
	names := slices.SortedFunc(maps.Keys(owners), func(a, b string) int {
		return cmp.Or(cmp.Compare(owners[b], owners[a]), cmp.Compare(a, b))
	})
	waiters := map[string]int64{}
	for _, name := range names[:min(len(names), maxCounted)] {
		kvs, _, err := s.readQueue(ctx, []byte(name), true)
		if err != nil {
			continue
		}
		q := newQueue(kvs)
		for _, k := range q.keys[q.holders():] {
			if !q.idle(k) {
				waiters[name]++
			}
		}
	}
	return waiters
}
