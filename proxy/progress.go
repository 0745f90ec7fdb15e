package proxy

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/watch"
)

// maxHold is the longest time for which a request for progress delays other responses of its stream.
const maxHold = time.Second

// progress is the state of a stream's requests for progress. The package comment describes the two steps of a round.
// hub.mu guards the fields, but asked may be read without it.
type progress struct {
	asked atomic.Bool   // a round runs, and the fields below are valid
	again bool          // a request has arrived during the round, and needs another one
	done  chan struct{} // closed when no round runs any more
	began time.Time

	rev       int64     // the revision that the watchers must reach
	sent      int64     // the highest revision in a response with events during the round
	awaited   int       // number of watchers that have not completed the present step
	holdUntil time.Time // the deadline of the second step; zero during the first one
}

// holding reports whether the round is in its second step, in which nothing after p.rev is sent.
func (p *progress) holding() bool { return !p.holdUntil.IsZero() }

// excuse stops waiting for w.
func (p *progress) excuse(w *watcher) {
	if w.awaited {
		w.awaited = false
		p.awaited--
	}
}

// record notes that w has read from its feed. confirmed is the revision of the last progress notice among that, or 0.
func (p *progress) record(w *watcher, confirmed int64) {
	if confirmed >= p.rev || p.holding() && w.next > p.rev {
		p.excuse(w)
	}
}

// askProgress handles a request for progress. Like a member, it ignores the request if the stream has no watchers.
func (h *hub) askProgress(s *stream) {
	h.mu.Lock()
	defer h.mu.Unlock()
	p := &s.progress
	switch {
	case p.asked.Load():
		p.again = true
		for _, w := range s.watchers {
			w.askFeed() // the cluster may have reached the start revision of w since the last request
		}
	case len(s.watchers) > 0:
		p.done = make(chan struct{})
		p.asked.Store(true)
		s.beginRound()
	}
}

// beginRound begins the first step. hub.mu is held.
func (s *stream) beginRound() {
	s.release()
	p := &s.progress
	p.again = false
	p.began = time.Now()
	p.rev = s.h.seen.Load()
	p.sent = 0
	for _, w := range s.watchers {
		s.await(w)
	}
}

// admit adds a new watcher to the first step if it needs old events, or begins in the future. hub.mu is held.
func (s *stream) admit(w *watcher) {
	if p := &s.progress; p.asked.Load() && (w.next <= p.rev || w.next > s.h.seen.Load()+1) {
		s.await(w)
	}
}

// await makes the present step wait for w. hub.mu is held.
func (s *stream) await(w *watcher) {
	if !w.awaited && !w.gone {
		w.awaited = true
		s.progress.awaited++
	}
	w.askFeed()
}

// askFeed asks the cluster for the progress notice that w needs, if a round waits for w. It demands no revision that
// may not exist, because the feed would ask for ever. hub.mu is held.
func (w *watcher) askFeed() {
	if s := w.stream; w.awaited && w.feed != nil {
		w.feed.ask(min(max(s.progress.rev, w.next-1), s.h.seen.Load()))
	}
}

// hold begins the second step. It covers the watchers whose requests have been answered. hub.mu is held.
func (s *stream) hold() {
	p := &s.progress
	p.holdUntil = time.Now().Add(maxHold)
	p.rev = max(p.rev, p.sent)
	for _, w := range s.watchers {
		if w.answered {
			p.rev = max(p.rev, w.next-1)
		}
	}
	for _, w := range s.watchers {
		if w.answered && w.next <= p.rev {
			s.await(w)
		}
	}
}

// release ends the second step, if the round is in it, and lets the watchers read on. hub.mu is held.
func (s *stream) release() {
	if !s.progress.holding() {
		return
	}
	s.progress.holdUntil = time.Time{}
	for _, w := range s.watchers {
		if w.feed == nil || w.at.next != nil || w.feed != w.feed.g.main {
			s.enqueue(w)
		}
	}
}

// advance continues the round. It returns the progress notice if that is the next response to send. Otherwise, hold is
// positive if no answer may be sent, and advance must be called again after that time. Only the sender may call it.
func (s *stream) advance() (notice *rpcpb.WatchResponse, hold time.Duration) {
	p := &s.progress
	if !p.asked.Load() {
		return nil, 0
	}
	s.h.mu.Lock()
	defer s.h.mu.Unlock()
	if len(s.watchers) == 0 {
		s.endRounds()
		return nil, 0
	}
	if !p.holding() {
		if p.awaited > 0 || s.leaving > 0 {
			return nil, 0
		}
		s.hold()
	}
	hold = time.Until(p.holdUntil)
	switch {
	case s.leaving == 0 && p.awaited == 0:
		return s.finishRound(), 0
	case s.leaving == 0 && hold > 0:
		return nil, hold
	}
	s.beginRound()
	return nil, 0
}

// finishRound returns the progress notice of a round whose watchers are all at its revision. hub.mu is held.
func (s *stream) finishRound() *rpcpb.WatchResponse {
	notice := &rpcpb.WatchResponse{Header: headerAt(s.header, s.progress.rev), WatchId: watch.NoID}
	if s.progress.again {
		s.beginRound()
	} else {
		s.endRounds()
	}
	return notice
}

// endRounds forgets all requests for progress. hub.mu is held.
func (s *stream) endRounds() {
	s.release()
	s.progress.asked.Store(false)
	close(s.progress.done)
}

// awaitRounds waits until the earlier requests for progress have their answers, or the round is older than maxHold.
func (s *stream) awaitRounds(ctx context.Context) {
	s.h.mu.Lock()
	done, began := s.progress.done, s.progress.began
	s.h.mu.Unlock()
	select {
	case <-done:
	case <-time.After(maxHold - time.Since(began)):
	case <-ctx.Done():
	}
}
