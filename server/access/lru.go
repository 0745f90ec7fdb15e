package access

import (
	"container/list"
	"iter"
	"maps"
)

// lru is a map with a maximum size. A new entry replaces the one that was not used for the longest
// time. It has no lock of its own.
type lru[K comparable, V any] struct {
	max int
	// entries has list elements whose values are of the type item[K, V].
	entries map[K]*list.Element
	order   list.List // the last used entry first
	peak    int       // the most entries that the map has had
}

type item[K comparable, V any] struct {
	key   K
	value V
}

func newLRU[K comparable, V any](size int) *lru[K, V] {
	return &lru[K, V]{max: size, entries: make(map[K]*list.Element)}
}

// get returns the value of a key, which counts as a use.
func (l *lru[K, V]) get(key K) (value V, ok bool) {
	e := l.entries[key]
	if e == nil {
		return value, false
	}
	l.order.MoveToFront(e)
	return e.Value.(item[K, V]).value, true
}

// put sets the value of a key, which counts as a use.
func (l *lru[K, V]) put(key K, value V) {
	l.delete(key)
	if len(l.entries) == l.max {
		key, _, _ := l.oldest()
		l.delete(key)
	}
	l.entries[key] = l.order.PushFront(item[K, V]{key, value})
	l.peak = max(l.peak, len(l.entries))
}

func (l *lru[K, V]) delete(key K) {
	if e := l.entries[key]; e != nil {
		l.order.Remove(e)
		delete(l.entries, key)
	}
	if len(l.entries) < l.peak/4 {
		// A map never releases memory, and neither does its clone.
		l.entries = maps.Collect(maps.All(l.entries))
		l.peak = len(l.entries)
	}
}

// all returns the entries. The caller may delete the current one.
func (l *lru[K, V]) all() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		for e := l.order.Front(); e != nil; {
			i := e.Value.(item[K, V])
			if e = e.Next(); !yield(i.key, i.value) {
				return
			}
		}
	}
}

// oldest returns the entry that was not used for the longest time. ok is false if there is none.
func (l *lru[K, V]) oldest() (key K, value V, ok bool) {
	e := l.order.Back()
	if e == nil {
		return key, value, false
	}
	i := e.Value.(item[K, V])
	return i.key, i.value, true
}

func (l *lru[K, V]) clear() {
	l.entries = make(map[K]*list.Element)
	l.peak = 0
	l.order.Init()
}
