package lock

import (
	"bytes"
	"context"
	"sync"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/pkg/clock"
)

// maxPending and maxPendingBytes are the number and the size of the changes that wait for a slow
// observer. After that it gets only the latest one.
const (
	maxPending      = 1024
	maxPendingBytes = 1 << 20
)

// LeaderChange is a change that Observe reports.
type LeaderChange struct {
	Revision int64 // revision of the change; in the first report, revision of the read
	// Leader is the leader's key with the proclaimed value, or nil if there is no leader. Do not
	// change it.
	Leader  *kvpb.KeyValue
	Elected bool // the leader is not the one of the report before
}

// observer collects the changes of the first key of a queue for one Observe.
type observer struct {
	wake chan struct{} // contains a value if pending is not empty or err is set

	mu      sync.Mutex // guards the fields below; Service.mu may be held
	from    int64      // revision of the first read, which contains all older changes
	last    *kvpb.KeyValue
	pending []LeaderChange
	bytes   int64 // size of pending
	err     error
}

// leaderChanged records that kv is the first key since rev.
func (o *observer) leaderChanged(rev int64, kv *kvpb.KeyValue) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if rev <= o.from {
		return
	}
	o.add(rev, kv)
}

// add appends a change to pending. The caller holds o.mu.
func (o *observer) add(rev int64, kv *kvpb.KeyValue) {
	elected := kv != nil &&
		(!bytes.Equal(kv.GetKey(), o.last.GetKey()) || kv.GetCreateRevision() != o.last.GetCreateRevision())
	size := sizeOf(kv)
	if len(o.pending) >= maxPending || len(o.pending) > 0 && o.bytes+size > maxPendingBytes {
		for i := range o.pending {
			elected = elected || kv != nil && o.pending[i].Elected
		}
		clear(o.pending)
		o.pending = o.pending[:0]
		o.bytes = 0
	}
	o.last = kv
	o.bytes += size
	o.pending = append(o.pending, LeaderChange{rev, kv, elected})
	o.signal()
}

// fail ends the observer with err.
func (o *observer) fail(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.err = err
	o.signal()
}

func (o *observer) signal() { clock.Wake(o.wake) }

// take returns and removes the pending changes. If there are none, it returns the error of fail.
func (o *observer) take() ([]LeaderChange, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	pending := o.pending
	o.pending = nil
	o.bytes = 0
	if len(pending) > 0 {
		return pending, nil
	}
	return nil, o.err
}

// Observe calls report with the current leader of an election, even if there is none, and then in
// order with each new leader and each proclamation. Candidates that wait are never reported. A very
// slow observer misses changes, but never the latest one. Observe returns the error of report, the
// cause of ctx, or errs.ErrStopped.
func (s *Service) Observe(ctx context.Context, name []byte, report func(LeaderChange) error) error {
	ctx, done := s.bind(ctx)
	defer done()
	c, err := s.openCopy(ctx, name)
	if err != nil {
		return err
	}
	defer s.closeCopy(c)
	o := &observer{wake: make(chan struct{}, 1)}
	if err := s.startObserver(ctx, c, o); err != nil {
		return err
	}
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(c.observers, o)
	}()
	for {
		changes, err := o.take()
		if err != nil {
			return err
		}
		if len(changes) > 0 {
			// The right to see the queue may have been revoked before these changes.
			if err := s.maySee(ctx, name); err != nil {
				return err
			}
		}
		for _, change := range changes {
			if err := report(change); err != nil {
				return err
			}
		}
		if len(changes) > 0 {
			continue
		}
		select {
		case <-o.wake:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// startObserver adds an observer to the copy of a queue, and makes the current leader its first
// change. It determines that leader with a linearizable read, because the copy may be behind what
// the caller knows.
func (s *Service) startObserver(ctx context.Context, c *queueCopy, o *observer) error {
	s.mu.Lock()
	c.observers[o] = struct{}{}
	s.mu.Unlock()
	var first *kvpb.KeyValue
	var rev int64
	err := s.retry(ctx, func(ctx context.Context) (err error) {
		first, rev, err = s.readFirst(ctx, []byte(c.name))
		return err
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		delete(c.observers, o)
		return err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	later := o.pending // changes during the read
	o.pending = nil
	o.bytes = 0
	o.from = rev
	o.last = nil
	o.add(rev, first)
	for _, change := range later {
		if change.Revision > rev {
			o.add(change.Revision, change.Leader)
		}
	}
	if c.err != nil {
		o.err = c.err
	}
	return nil
}
