package lock

import (
	"context"
	"errors"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/watch"
)

// dispatcher reads the stream with the watchers of all copies of queues. It and its goroutine exist
// while there are copies.
type dispatcher struct {
	stream *watch.Stream
	copies map[int64]*queueCopy // by id of the watcher; guarded by Service.mu
}

// openCopy returns this member's copy of a queue, and creates it if it does not exist. It waits
// until the queue has been read. The caller must be allowed to read the queue, and must call closeCopy.
func (s *Service) openCopy(ctx context.Context, name []byte) (*queueCopy, error) {
	if err := s.maySee(ctx, name); err != nil {
		return nil, err
	}
	s.mu.Lock()
	c := s.copies[string(name)]
	if c != nil {
		c.refs++
		s.mu.Unlock()
	} else {
		c = newCopy(string(name))
		c.refs = 1
		s.copies[c.name] = c
		s.mu.Unlock()
		s.loadCopy(c)
	}
	var err error
	select {
	case <-c.ready:
		s.mu.Lock()
		err = c.err
		s.mu.Unlock()
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	if err != nil {
		s.closeCopy(c)
		return nil, err
	}
	return c, nil
}

// closeCopy ends the use of a copy. The last call removes the copy, or lets that of a long queue linger, so that the
// next reader or holder of a semaphore need not read all keys again.
func (s *Service) closeCopy(c *queueCopy) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch c.refs--; {
	case c.refs > 0:
	case !c.worthKeeping():
		s.removeCopy(c)
	case c.expiry != nil:
		c.expiry.Reset(linger)
	default:
		c.expiry = time.AfterFunc(linger, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			if c.refs == 0 {
				s.removeCopy(c)
			}
		})
	}
}

// worthKeeping reports whether a copy may linger while nobody uses it.
func (c *queueCopy) worthKeeping() bool {
	return c.err == nil && len(c.queue.keys) > shortQueue && !c.queue.first().isData()
}

// removeCopy removes a copy and its watcher. With the last copy it ends the dispatcher. The caller
// holds s.mu.
func (s *Service) removeCopy(c *queueCopy) {
	if s.copies[c.name] == c {
		delete(s.copies, c.name)
	}
	s.count(c, 0)
	if c.expiry != nil {
		c.expiry.Stop()
	}
	d := s.dispatcher
	if d == nil || d.copies[c.watchID] != c {
		return
	}
	delete(d.copies, c.watchID)
	d.stream.Cancel(c.watchID)
	if len(d.copies) == 0 {
		s.dispatcher = nil
		d.stream.Close()
	}
}

// loadCopy reads the queue into a new copy and starts to watch it. It does not use the context of a
// caller, because others may wait for the same copy. A local read does not block.
func (s *Service) loadCopy(c *queueCopy) {
	kvs, rev, err := s.readBelow(byMember, []byte(c.name), true)
	s.mu.Lock()
	defer s.mu.Unlock()
	defer close(c.ready)
	if err == nil {
		c.reset(kvs, rev)
		err = s.watch(c)
	}
	if err != nil {
		c.err = err
		s.removeCopy(c)
		return
	}
	s.weigh(c)
}

// readQueue reads all keys of a queue, and returns the revision of the read.
func (s *Service) readQueue(ctx context.Context, name []byte, serializable bool) ([]*kvpb.KeyValue, int64, error) {
	kvs, rev, err := s.readBelow(ctx, name, serializable)
	return ownKeys(name, kvs), rev, err
}

// readBelow is like readQueue, but includes the owner keys of longer names.
func (s *Service) readBelow(ctx context.Context, name []byte, serializable bool) ([]*kvpb.KeyValue, int64, error) {
	return s.read(ctx, &rpcpb.RangeRequest{
		Key:          prefixOf(name),
		RangeEnd:     endOf(name),
		Serializable: serializable,
	})
}

// watch creates the watcher of a copy, from the revision after c.rev. The caller holds s.mu, so the
// dispatcher cannot process a response before the watcher is in its map.
func (s *Service) watch(c *queueCopy) error {
	d := s.dispatcher
	if d == nil {
		d = &dispatcher{stream: s.hub.Open(watch.StreamOptions{}), copies: map[int64]*queueCopy{}}
	}
	name := []byte(c.name)
	id, err := d.stream.Create(watch.CreateOptions{Key: prefixOf(name), End: endOf(name), Start: c.rev + 1})
	if err != nil {
		if s.dispatcher == nil {
			d.stream.Close()
		}
		return streamError(err)
	}
	c.watchID = id
	d.copies[id] = c
	if s.dispatcher == nil {
		s.dispatcher = d
		if s.closed {
			return errs.ErrStopped
		}
		s.running.Go(func() { s.dispatch(d) })
	}
	return nil
}

// dispatch processes the responses of the stream until the stream is closed.
func (s *Service) dispatch(d *dispatcher) {
	for {
		responses, err := d.stream.Next(context.Background())
		if err != nil {
			s.failAll(d, err)
			return
		}
		for i := range responses {
			if r := &responses[i]; r.Canceled {
				s.reloadCopy(d, r.WatchID)
			} else if r.Len() > 0 {
				s.applyEvents(d, r)
			}
		}
	}
}

// applyEvents applies a response to the copy that it is for, revision by revision. A response
// contains all events of a revision.
func (s *Service) applyEvents(d *dispatcher, r *watch.Response) {
	events, err := r.Events()
	s.mu.Lock()
	defer s.mu.Unlock()
	c := d.copies[r.WatchID]
	if c == nil {
		return
	}
	if err != nil {
		c.fail(err)
		s.removeCopy(c)
		return
	}
	for len(events) > 0 {
		var first []*kvpb.Event
		first, events = kvpb.SplitRevision(events)
		c.apply(first)
	}
	if c.refs == 0 && !c.worthKeeping() {
		s.removeCopy(c)
		return
	}
	s.warnIfBlocked(c)
	s.weigh(c)
}

// reloadCopy reads a queue again whose watcher was canceled, because events were compacted before
// it received them. The stream also reports the cancellation of watchers whose copies were removed.
// Those are ignored.
func (s *Service) reloadCopy(d *dispatcher, id int64) {
	s.mu.Lock()
	c := d.copies[id]
	s.mu.Unlock()
	if c == nil {
		return
	}
	kvs, rev, err := s.readBelow(byMember, []byte(c.name), true)
	s.mu.Lock()
	defer s.mu.Unlock()
	if d.copies[id] != c {
		return
	}
	delete(d.copies, id)
	d.stream.Cancel(id) // a watcher that compaction has canceled keeps its id until then
	if err == nil {
		c.reset(kvs, rev)
		err = s.watch(c)
	}
	if err != nil {
		c.fail(err)
		s.removeCopy(c)
		return
	}
	s.warnIfBlocked(c)
	s.weigh(c)
}

// failAll ends all copies of a dispatcher whose stream has ended.
func (s *Service) failAll(d *dispatcher, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, c := range d.copies {
		c.fail(streamError(err))
		s.count(c, 0)
		delete(s.copies, c.name)
		delete(d.copies, id)
	}
	if s.dispatcher == d {
		s.dispatcher = nil
	}
	d.stream.Close()
}

// streamError returns errs.ErrStopped for the end of the hub or the stream, and err otherwise.
func streamError(err error) error {
	if errors.Is(err, watch.ErrHubClosed) || errors.Is(err, watch.ErrClosed) {
		return errs.ErrStopped
	}
	return err
}
