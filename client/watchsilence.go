package client

import (
	"context"
	"time"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
)

// pulse is the state of the questions with which a quiet watch stream is told from a dead one.
//
// The first question is a ping: a progress request, which costs least. But a healthy server ignores that while a watch
// is behind or begins in the future. So the second question is a create with an empty range, which every server
// refuses.
type pulse struct {
	alive     time.Time // time of the last response of any kind, or of the start
	questions int       // number of questions since then
	deadline  time.Time // for the answer to the last question
	// pinged means that the last progress request is a ping without an answer. Watchers must not get that answer: nobody
	// has asked for it, and an old etcd may send it ahead of events.
	pinged bool
	// unwelcome means that the server has refused createNothing because of the credentials, which it logs as a failure.
	// It is not sent again, and an ignored ping proves nothing. So stopIfSilent is left to end a dead stream.
	unwelcome bool
	// costly means that a ping costs the server more than the second question, which then comes first.
	costly bool
}

// pingTimeout is the time after which a second question follows a ping.
const pingTimeout = time.Second

// watchdog returns the watchdog of the stream, which is the call k at an endpoint.
func (s *watchSession) watchdog(e *endpoint, k call) watchdog {
	return watchdog{
		cheap: true,
		left: func(context.Context) time.Duration {
			s.m.mu.Lock()
			defer s.m.mu.Unlock()
			return s.question(time.Now())
		},
		trial: func(ctx context.Context) bool {
			s.m.mu.Lock()
			req := s.m.emptyCreate(1)
			s.m.mu.Unlock()
			return s.m.c.streamTrial(ctx, e, k, &services.Watch_ServiceDesc.Streams[0], req, new(rpcpb.WatchResponse))
		},
		end: func(cause error) {
			s.m.mu.Lock()
			defer s.m.mu.Unlock()
			s.m.silences++
			s.stop(cause)
		},
	}
}

// quietTime returns the time without responses after which a watch stream gets a question.
func (o *options) quietTime() time.Duration { return min(o.idleChecks, o.keepAliveTime) }

// question asks a quiet stream for a sign of life, and returns the time until the next step. That is at most 0 while
// the last answer is overdue. The limit doubles with each silent stream, because a large response may be on its way.
func (s *watchSession) question(now time.Time) time.Duration {
	quiet := s.m.c.opts.quietTime()
	if s.createsWatch() { // a load balancer may have led a new stream to the same member
		quiet = min(quiet, pingTimeout)
	}
	if left := s.alive.Add(quiet).Sub(now); left > 0 {
		return left
	}
	switch {
	case s.questions > 0 && now.Before(s.deadline), s.questions == 2:
	case s.questions == 0 && !s.pinged && len(s.live) > 0 && (!s.costly || s.unwelcome):
		// An open request of refreshQuiet is a ping already, and its answer is for the watchers.
		if !s.progress.After(s.alive) {
			s.requestProgress()
			s.pinged = true
		}
		s.questions = 1
		s.deadline = now.Add(pingTimeout)
	case s.unwelcome && len(s.creating) == 0:
		return quiet
	default:
		// An open create is a question already. etcd's gRPC proxy would refuse a second one before it confirms the
		// first, and a refusal has no id.
		if len(s.creating) == 0 {
			s.createNothing()
		}
		s.questions = 2
		s.deadline = now.Add(checkTimeout << s.m.silences)
	}
	return min(s.deadline.Sub(now), s.m.c.opts.quietTime())
}

// createNothing requests a watch of an empty range.
func (s *watchSession) createNothing() {
	s.lastID++
	s.creating = append(s.creating, creation{id: s.lastID, at: time.Now()})
	s.push(s.m.emptyCreate(s.lastID))
}

// emptyCreate returns the request for a watch of an empty range. Its key is that of a watcher, which the user may read.
func (m *watchMux) emptyCreate(id int64) *rpcpb.WatchRequest {
	key := []byte{1}
	for w := range m.watchers {
		if len(w.cfg.key) > 0 && string(w.cfg.key) != "\x00" { // as the end of a range, these have other meanings
			key = w.cfg.key
			break
		}
	}
	create := &rpcpb.WatchCreateRequest{Key: key, RangeEnd: key, WatchId: id}
	return &rpcpb.WatchRequest{RequestUnion: &rpcpb.WatchRequest_CreateRequest{CreateRequest: create}}
}

// stopIfSilent ends a stream that has not responded for very long, even without a canary call. Behind a proxy, the
// stream may be dead although its member serves again. The limit doubles each time, because the member may only be
// slow.
func (s *watchSession) stopIfSilent(now time.Time) {
	if now.Sub(s.alive) >= watchSilence<<s.m.silences {
		s.m.silences++
		s.stop(errSilent)
	}
}
