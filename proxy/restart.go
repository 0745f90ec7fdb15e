package proxy

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// errRestarted ends the streams of clients that watch revisions of an earlier cluster.
var errRestarted = status.Error(codes.Unavailable,
	"proxy: the cluster has lower revisions than before, as after a new start without data; open another stream")

// linearized handles the revision of a linearizable read that began when the proxy had seen the revision before. If it
// is lower, the members have started again without data or with those of a backup. It reports whether that is so.
// Without this, new watchers would wait for revisions that come much later, and lose all events until then.
func (h *hub) linearized(before, rev int64) (restarted bool) {
	if rev >= before {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.seen.Load() >= before { // otherwise another read has noticed it
		h.seen.Store(rev)
		h.restart()
	}
	return true
}

// restart ends all feeds, the streams with watchers, and the cache. h.mu is held.
func (h *hub) restart() {
	for s := range h.streams {
		if len(s.watchers) > 0 || s.progress.asked.Load() {
			s.end(errRestarted)
		}
	}
	for _, r := range h.reads {
		h.dropReads(r)
	}
	for _, g := range h.groups {
		for _, w := range g.waiting { // their streams have ended
			w.waiting = false
		}
		g.waiting = nil
		for len(g.late) > 0 {
			g.late[0].remove()
		}
		if g.main != nil {
			g.main.remove()
		}
	}
}
