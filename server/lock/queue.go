package lock

import (
	"bytes"
	"cmp"
	"slices"
	"sort"

	"github.com/coordd/coordd/api/kvpb"
)

// queueKey is one key of a queue: an owner key or a guard.
type queueKey struct {
	kv   *kvpb.KeyValue
	mode mode
}

func newQueueKey(kv *kvpb.KeyValue) *queueKey {
	return &queueKey{kv: kv, mode: parseMode(kv.GetValue())}
}

// compareKeys orders keys by create revision. Keys that one transaction created have the same
// create revision.
func compareKeys(a, b *queueKey) int {
	if c := cmp.Compare(a.kv.GetCreateRevision(), b.kv.GetCreateRevision()); c != 0 {
		return c
	}
	return bytes.Compare(a.kv.GetKey(), b.kv.GetKey())
}

// queue is the contents of the queue of one name at one revision.
type queue struct {
	// keys are sorted by compareKeys.
	keys []*queueKey
	// byName indexes keys by their names.
	byName map[string]*queueKey
	owners map[owner]int // number of owner keys for each lease and create revision
	size   int64         // memory of the keys, in bytes
}

// owner identifies the owner key that a guard belongs to. One transaction creates both.
type owner struct{ lease, create int64 }

// newQueue returns a queue with keys, which may have any order.
func newQueue(kvs []*kvpb.KeyValue) *queue {
	q := &queue{byName: make(map[string]*queueKey, len(kvs)), owners: make(map[owner]int, len(kvs))}
	for _, kv := range kvs {
		k := newQueueKey(kv)
		q.keys = append(q.keys, k)
		q.byName[string(kv.GetKey())] = k
		q.countOwner(k, 1)
		q.size += sizeOf(kv)
	}
	slices.SortFunc(q.keys, compareKeys)
	return q
}

// countOwner adds n to the count of k in owners, unless k is a guard.
func (q *queue) countOwner(k *queueKey, n int) {
	if k.mode.guards != 0 {
		return
	}
	o := owner{k.kv.GetLease(), k.kv.GetCreateRevision()}
	if q.owners[o] += n; q.owners[o] == 0 {
		delete(q.owners, o)
	}
}

// index returns the index of k in keys, or the index at which to insert it.
func (q *queue) index(k *queueKey) int {
	return sort.Search(len(q.keys), func(i int) bool { return compareKeys(q.keys[i], k) >= 0 })
}

// put adds a key, or sets its new value.
func (q *queue) put(kv *kvpb.KeyValue) {
	name := string(kv.GetKey())
	if old := q.byName[name]; old != nil && old.kv.GetCreateRevision() == kv.GetCreateRevision() {
		q.countOwner(old, -1)
		q.size += sizeOf(kv) - sizeOf(old.kv)
		old.kv = kv
		old.mode = parseMode(kv.GetValue())
		q.countOwner(old, 1)
		return
	}
	q.remove(name)
	k := newQueueKey(kv)
	q.keys = slices.Insert(q.keys, q.index(k), k)
	q.byName[name] = k
	q.countOwner(k, 1)
	q.size += sizeOf(kv)
}

// remove removes a key if it exists.
func (q *queue) remove(name string) {
	k := q.byName[name]
	if k == nil {
		return
	}
	i := q.index(k)
	q.keys = slices.Delete(q.keys, i, i+1)
	delete(q.byName, name)
	q.countOwner(k, -1)
	q.size -= sizeOf(k.kv)
}

// idle reports whether k is a guard whose owner key still exists, so that the guard has no effect
// yet.
func (q *queue) idle(k *queueKey) bool {
	return k.mode.guards != 0 && q.owners[owner{k.mode.guards, k.kv.GetCreateRevision()}] > 0
}

// holders returns the number of keys at the beginning of the queue that hold the lock. Idle guards
// among them count.
func (q *queue) holders() int {
	holding, n := int64(0), 0
	var first mode
	for _, k := range q.keys {
		if !q.idle(k) {
			switch {
			case holding == 0:
				first = k.mode
			case !k.mode.compatible(first), !first.shared && holding >= first.limit:
				return n
			}
			holding++
		}
		n++
	}
	return n
}

// first returns the first key that is not an idle guard, or nil. In an election it is the leader's.
func (q *queue) first() *queueKey {
	for _, k := range q.keys {
		if !q.idle(k) {
			return k
		}
	}
	return nil
}
