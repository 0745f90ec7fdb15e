package grayfailure

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
)

const (
	patience     = 10 // election timeouts
	maxDoublings = 6

	maxGuesses = 2 // moves in guessTime for slowness or silence, and as many for links
	guessTime  = 15 * time.Minute

	maxMoves = 32 // that are remembered, each for moveTime
	moveTime = time.Hour
)

// move is a [coorddpb.LeaderMove].
type move struct {
	cause    symptom
	to, term uint64
	at       time.Time
}

func moveOf(m *coorddpb.LeaderMove, now time.Time) move {
	c := m.GetCause()
	cause := symptom{place{c.GetKind(), c.GetMember(), c.GetOther()}, micros(c.GetDelayUs()), micros(c.GetUsualUs())}
	return move{cause, m.To, m.Term, now.Add(-millis(m.AgeMs))}
}

func (m move) report(now time.Time) *coorddpb.LeaderMove {
	return &coorddpb.LeaderMove{Cause: m.cause.report(0), To: m.to, Term: m.term, AgeMs: now.Sub(m.at).Milliseconds()}
}

// setbacks are those of one voter.
type setbacks struct {
	count int
	until time.Time // the end of its wait
}

// history remembers the changes of the leader, so that they do not repeat. Any goroutine may call
// its methods.
type history struct {
	patience time.Duration

	mu       sync.Mutex // guards the fields below
	moves    []move     // the oldest first
	totals   map[coorddpb.Symptom_Kind]uint64
	setbacks map[uint64]setbacks
}

// setBack lets a voter wait, unless it waits already.
func (h *history) setBack(id uint64, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.setBackLocked(id, now)
}

func (h *history) setBackLocked(id uint64, now time.Time) {
	maps.DeleteFunc(h.setbacks, func(_ uint64, s setbacks) bool { return now.Sub(s.until) >= h.patience<<maxDoublings })
	if s := h.setbacks[id]; !now.Before(s.until) {
		h.setbacks[id] = setbacks{s.count + 1, now.Add(h.patience << min(s.count, maxDoublings))}
	}
}

func (h *history) held(id uint64, now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return now.Before(h.setbacks[id].until)
}

// add records a move, unless it or a later one is known.
func (h *history) add(m move) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if n := len(h.moves); n > 0 && h.moves[n-1].term >= m.term {
		return
	}
	h.moves = append(slices.Clone(h.moves[max(0, len(h.moves)+1-maxMoves):]), m)
	h.totals[m.cause.kind]++
	h.setBackLocked(m.cause.member, m.at)
}

// since returns the moves after a time. The caller must not change them.
func (h *history) since(t time.Time) []move {
	h.mu.Lock()
	defer h.mu.Unlock()
	if i := slices.IndexFunc(h.moves, func(m move) bool { return m.at.After(t) }); i >= 0 {
		return h.moves[i:]
	}
	return nil
}

// exhausted returns the leaders that were replaced for some causes, if no further one may be.
func (h *history) exhausted(now time.Time, causes ...coorddpb.Symptom_Kind) (former []uint64) {
	for _, m := range h.since(now.Add(-guessTime)) {
		if slices.Contains(causes, m.cause.kind) {
			former = append(former, m.cause.member)
		}
	}
	if len(former) < maxGuesses {
		return nil
	}
	return former
}

func (h *history) counts() map[coorddpb.Symptom_Kind]uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return maps.Clone(h.totals)
}
