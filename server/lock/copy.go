package lock

import (
	"bytes"
	"slices"

	"github.com/coordd/coordd/api/kvpb"
)

// queueCopy is this member's copy of one queue. It exists while callers wait in the queue or
// observe it. Service.mu guards all fields except name and ready.
type queueCopy struct {
	name  string
	ready chan struct{} // closed when the queue has been read, or err is set
	err   error         // why the queue could not be read or watched

	// watchID identifies the watcher that updates the copy.
	watchID int64
	queue   *queue
	weight  int64 // bytes that are counted for queue, see Service.weigh
	rev     int64 // queue contains all events up to this revision
	holders int   // result of queue.holders
	first   *kvpb.KeyValue

	refs      int                        // calls of openCopy without closeCopy
	subs      map[string][]*subscription // by key; more than one if several calls use the same lease
	counting  int                        // number of subscriptions with ahead
	observers map[*observer]struct{}
}

func newCopy(name string) *queueCopy {
	return &queueCopy{
		name:      name,
		ready:     make(chan struct{}),
		queue:     newQueue(nil),
		subs:      map[string][]*subscription{},
		observers: map[*observer]struct{}{},
	}
}

// subscription reports what happens to one owner key: at most one update when it becomes a holder,
// and one when it is deleted.
type subscription struct {
	copy    *queueCopy
	key     string
	create  int64 // create revision of the key
	keeper  bool  // the subscriber is the keeper of a guard, not a call
	updates chan update
	// ahead receives the number of keys ahead when it reaches a milestone. It holds only the latest
	// number, and is nil unless requested.
	ahead chan int64

	// Service.mu guards the fields below.
	held      bool  // the update about a new holder was sent
	deleted   bool  // the update about the deletion was sent
	lastAhead int64 // the number that was sent last
}

// update is sent to a subscription.
type update struct {
	held     bool // the key is a holder; otherwise it was deleted
	rev      int64
	replaced bool  // the key was deleted and exists again with another create revision
	waited   bool  // the key was deleted, and is known never to have been a holder
	err      error // the queue cannot be watched any more
}

// subscribe subscribes to an owner key, and with count also to the number of keys ahead. The caller
// must have opened the copy, and must call unsubscribe.
func (s *Service) subscribe(c *queueCopy, key []byte, create int64, count bool) *subscription {
	return s.addSubscription(&subscription{copy: c, key: string(key), create: create}, count)
}

// addSubscription is subscribe for a subscription that has no channels yet. It returns sub.
func (s *Service) addSubscription(sub *subscription, count bool) *subscription {
	c, create := sub.copy, sub.create
	sub.updates = make(chan update, 2)
	s.mu.Lock()
	defer s.mu.Unlock()
	if count {
		sub.ahead = make(chan int64, 1)
		c.counting++
	}
	c.subs[sub.key] = append(c.subs[sub.key], sub)
	if c.err != nil {
		sub.send(update{err: c.err})
		return sub
	}
	switch k := c.queue.byName[sub.key]; {
	case k == nil && create <= c.rev:
		sub.send(update{rev: c.rev})
	case k != nil && k.kv.GetCreateRevision() > create:
		sub.send(update{rev: c.rev, replaced: true})
	case k != nil && k.kv.GetCreateRevision() == create && c.queue.index(k) < c.holders:
		sub.send(update{held: true, rev: c.rev})
	}
	s.warnIfBlocked(c)
	return sub
}

// Waiting returns the number of calls on this member that wait until their session is a holder.
func (s *Service) Waiting() (n int) {
	for _, calls := range s.Waiters() {
		n += int(calls)
	}
	return n
}

// Waiters returns the number of those calls for each queue that has some.
func (s *Service) Waiters() map[string]int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := map[string]int64{}
	for name, c := range s.copies {
		for _, subs := range c.subs {
			for _, sub := range subs {
				if !sub.keeper && !sub.held && !sub.deleted {
					n[name]++
				}
			}
		}
	}
	return n
}

// unsubscribe ends a subscription.
func (s *Service) unsubscribe(sub *subscription) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if sub.ahead != nil {
		sub.copy.counting--
	}
	rest := slices.DeleteFunc(sub.copy.subs[sub.key], func(other *subscription) bool { return other == sub })
	if len(rest) == 0 {
		delete(sub.copy.subs, sub.key)
	} else {
		sub.copy.subs[sub.key] = rest
	}
}

// ahead returns the number of keys ahead of a subscription's key, without idle guards. It returns 0
// if the key was deleted, and the length of the queue if the event of its creation has not arrived.
func (s *Service) ahead(sub *subscription) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := sub.copy
	k := c.queue.byName[sub.key]
	var before []*queueKey
	if k != nil {
		before = c.queue.keys[:c.queue.index(k)]
	} else if sub.create > c.rev {
		before = c.queue.keys
	}
	n := int64(0)
	for _, other := range before {
		if !c.queue.idle(other) {
			n++
		}
	}
	if sub.ahead != nil { // a number in the channel is not newer than n
		sub.drainAhead()
		sub.lastAhead = n
	}
	return n
}

// drainAhead removes a number that was not received.
func (sub *subscription) drainAhead() {
	select {
	case <-sub.ahead:
	default:
	}
}

// mixedLimits reports whether the first key of the queue, if it is not key, has another limit than
// m.
func (s *Service) mixedLimits(c *queueCopy, key []byte, m mode) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	first := c.queue.first()
	if first == nil || bytes.Equal(first.kv.GetKey(), key) {
		return false
	}
	return first.mode.limit != m.limit
}

// send sends an update, unless one of the same kind was sent before. So the channel always has
// room. The caller holds Service.mu.
func (sub *subscription) send(u update) {
	switch {
	case sub.deleted || u.held && sub.held:
		return
	case u.held:
		sub.held = true
	default:
		sub.deleted = true
	}
	sub.updates <- u
}

// apply applies the events of one revision.
func (c *queueCopy) apply(events []*kvpb.Event) {
	c.rev = events[0].GetKv().GetModRevision()
	for _, ev := range events {
		kv := ev.GetKv()
		key := string(kv.GetKey())
		if ev.GetType() == kvpb.Event_DELETE {
			c.queue.remove(key)
			c.sendDeleted(key, c.rev, update{waited: true})
			continue
		}
		if inOtherQueue([]byte(c.name), kv) {
			c.queue.remove(key) // without its lease it counted
			continue
		}
		c.queue.put(kv)
		if kv.GetCreateRevision() == kv.GetModRevision() {
			c.sendDeleted(key, c.rev, update{replaced: true})
		}
	}
	c.updateHolders()
}

// reset replaces the contents of the queue after events were missed.
func (c *queueCopy) reset(kvs []*kvpb.KeyValue, rev int64) {
	c.queue = newQueue(kvs)
	c.rev = rev
	for key := range c.subs {
		if k := c.queue.byName[key]; k != nil {
			c.sendDeleted(key, k.kv.GetCreateRevision(), update{replaced: true})
		} else {
			c.sendDeleted(key, rev+1, update{})
		}
	}
	c.updateHolders()
}

// sendDeleted tells the subscriptions of a key that was created before a revision that the key was
// deleted. how.waited says that the copy has missed no event, so that a subscription knows whether the key was a
// holder.
func (c *queueCopy) sendDeleted(key string, before int64, how update) {
	for _, sub := range c.subs[key] {
		if sub.create < before {
			sub.send(update{rev: c.rev, replaced: how.replaced, waited: how.waited && !sub.held})
		}
	}
}

// updateHolders determines the holders, and informs new holders, counting waiters and observers.
// Without counting waiters, its cost is in proportion to the number of holders.
func (c *queueCopy) updateHolders() {
	c.holders = c.queue.holders()
	for _, k := range c.queue.keys[:c.holders] {
		for _, sub := range c.subs[string(k.kv.GetKey())] {
			if sub.create == k.kv.GetCreateRevision() {
				sub.send(update{held: true, rev: c.rev})
			}
		}
	}
	if c.counting > 0 {
		c.sendAhead()
	}
	var first *kvpb.KeyValue
	if k := c.queue.first(); k != nil {
		first = k.kv
	}
	if first.GetModRevision() == c.first.GetModRevision() && bytes.Equal(first.GetKey(), c.first.GetKey()) {
		return
	}
	c.first = first
	for o := range c.observers {
		o.leaderChanged(c.rev, first)
	}
}

// nearFront is the number of keys ahead up to which a counting waiter is informed of each change.
const nearFront = 8

// isMilestone reports whether to inform a waiter of a number of keys ahead. All numbers up to
// nearFront are milestones, and the powers of two above it. So a waiter behind ten thousand others
// is informed some twenty times in all, and each release informs a few.
func isMilestone(ahead int64) bool { return ahead <= nearFront || ahead&(ahead-1) == 0 }

// sendAhead informs counting waiters that have reached a milestone. It iterates over the whole
// queue.
func (c *queueCopy) sendAhead() {
	ahead := int64(0)
	for i, k := range c.queue.keys {
		if c.queue.idle(k) {
			continue
		}
		if i >= c.holders && isMilestone(ahead) {
			for _, sub := range c.subs[string(k.kv.GetKey())] {
				if sub.create == k.kv.GetCreateRevision() {
					sub.sendAhead(ahead)
				}
			}
		}
		ahead++
	}
}

// sendAhead sends the number of keys ahead if the subscription requested it and the number has
// changed.
func (sub *subscription) sendAhead(ahead int64) {
	if sub.ahead == nil || sub.lastAhead == ahead {
		return
	}
	sub.drainAhead()
	sub.ahead <- ahead // only the holder of Service.mu sends, so there is room
	sub.lastAhead = ahead
}

// fail ends all subscriptions and observers with err.
func (c *queueCopy) fail(err error) {
	c.err = err
	for _, subs := range c.subs {
		for _, sub := range subs {
			sub.send(update{err: err})
		}
	}
	for o := range c.observers {
		o.fail(err)
	}
}
