package proxy

import (
	"slices"
	"time"

	"github.com/coordd/coordd/client"
)

// Bounds of sessions.
const (
	// maxLateSessions is the number of streams for the late feeds of a caller.
	maxLateSessions = 4
	// progressInterval is the time after which a session repeats its request for progress. A member answers only when
	// it has sent all old events.
	progressInterval = 100 * time.Millisecond
	// noticeTime is about the time that a feed needs for a progress notice. Each answer goes to all feeds of the
	// session, so the pause before the next request grows with their number.
	noticeTime = 10 * time.Microsecond
)

// sessionKind is what the feeds of a session have in common.
type sessionKind struct {
	caller caller
	late   bool
}

// session is a watch stream of the cluster, with the rights of one caller. hub.mu guards its fields.
type session struct {
	h     *hub
	kind  sessionKind
	c     *client.Client
	feeds int

	waiting map[*feed]struct{} // feeds that need a progress notice
	busy    time.Time          // time of the last request for progress, or when a feed last handled an answer
	due     time.Time          // time of the next request; zero if none is planned
	timer   *time.Timer        // calls request
}

// session returns the session for a new feed. h.mu is held, and release must be called for each call.
//
// A member sends no progress notices over a stream with a watch that needs old events. So the main feeds of a caller
// have one session, and each late feed gets a new one while there is room. Otherwise it joins the newest, which lets
// the older ones catch up and end however many watchers arrive.
func (h *hub) session(kind sessionKind) *session {
	all := h.sessions[kind]
	if len(all) == 0 || kind.late && len(all) < maxLateSessions {
		c, err := client.NewFromConn(callerConn{h.conn, kind.caller}, client.WithWatchBufferBytes(1<<20))
		if err != nil {
			panic(err) // the options are valid, and there is a connection
		}
		all = append(all, &session{
			h:       h,
			kind:    kind,
			c:       c,
			waiting: map[*feed]struct{}{},
		})
		h.sessions[kind] = all
	}
	s := all[len(all)-1]
	s.feeds++
	return s
}

// release ends the use of a session by a feed, and closes the session after the last one.
func (s *session) release() {
	h := s.h
	h.mu.Lock()
	s.feeds--
	last := s.feeds == 0
	if last {
		h.sessions[s.kind] = slices.DeleteFunc(h.sessions[s.kind], func(other *session) bool { return other == s })
		if len(h.sessions[s.kind]) == 0 {
			delete(h.sessions, s.kind)
		}
	}
	h.mu.Unlock()
	if last {
		_ = s.c.Close() // returns nil
	}
}

// hurry requests a progress notice for f as soon as possible. hub.mu is held.
func (s *session) hurry(f *feed) {
	s.waiting[f] = struct{}{}
	s.plan(time.Now())
}

// poll requests a progress notice for f within progressInterval. hub.mu is held.
func (s *session) poll(f *feed) {
	s.waiting[f] = struct{}{}
	s.plan(time.Now().Add(progressInterval))
}

// plan makes sure that request runs at the given time or before. hub.mu is held.
func (s *session) plan(due time.Time) {
	switch {
	case s.timer == nil:
		s.timer = time.AfterFunc(time.Until(due), s.request)
	case s.due.IsZero() || due.Before(s.due):
		s.timer.Reset(time.Until(due))
	default:
		return
	}
	s.due = due
}

// request sends one request for progress for all feeds that wait, and plans its repetition.
func (s *session) request() {
	s.h.mu.Lock()
	defer s.h.mu.Unlock()
	s.due = time.Time{}
	if len(s.waiting) == 0 || s.h.ctx.Err() != nil {
		return
	}
	pause := min(time.Duration(s.feeds)*noticeTime, progressInterval)
	if time.Since(s.busy) < pause { // the last answer may still be on its way to the feeds that wait
		s.plan(s.busy.Add(pause))
		return
	}
	var one *feed
	for one = range s.waiting {
		one.requested = one.wanted
	}
	one.watch.RequestProgress()
	s.busy = time.Now()
	s.plan(s.busy.Add(progressInterval))
}
