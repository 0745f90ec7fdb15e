// Package preference moves the leadership to the voters that the operator prefers.
//
// Elections ignore priorities, since the voter with the longest log may have to win. Afterwards, the leader hands over
// to a voter with a higher priority. A priority is a setting of one process and no replicated state. So each voter
// asks the others for theirs once for each connection, and a cluster with equal priorities sends nothing more.
//
// # Terms
//
//   - A look is one pass of the loop, once in an election timeout.
//   - A candidate is a voter with a higher priority than the leader.
//   - A setback of a voter is a handover to it that has failed, or the loss of its leadership to a lower priority.
//
// # No flapping
//
// The leadership moves only to higher priorities, so it moves in circles only if a preferred voter cannot keep it.
// A candidate gets it when all of this holds:
//
//   - It has been connected for the patience, which is ten election timeouts.
//   - At two looks in a row, it says that it is fit, and has applied all that was committed at the look before.
//   - The patience has passed since its last setback. Each further setback doubles that wait, up to 64 times. A voter
//     that has led for that longest wait begins anew.
//
// All voters count setbacks, because each of them may be the next leader. The voter itself could not: it may crash
// whenever it leads. If the guess is wrong, and a voter was only restarted several times, it leads some minutes later.
//
// # Goroutines and locks
//
// [Preference.Run] is the only goroutine that lasts. It starts one for each question, and waits for them.
// Preference.mu is never held during a call of another package.
package preference

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/ask"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/backoff"
)

const (
	patience     = 10 // election timeouts
	maxDoublings = 6
	goodLooks    = 2
)

// Peers are the other members.
type Peers interface {
	// ActiveSince returns the time since which a member is connected, or the zero time.
	ActiveSince(id uint64) time.Time
	Info(ctx context.Context, to uint64, r *peerpb.InfoRequest) (*peerpb.InfoResponse, error)
}

// Options of a Preference. All are required.
type Options struct {
	ID              uint64 // of this member
	Priority        int64  // of this member
	ElectionTimeout time.Duration

	Peers      Peers
	Voters     func() []uint64
	Leader     func() uint64 // returns 0 if there is none
	Commit     func() uint64 // returns the commit index
	MoveLeader func(ctx context.Context, to uint64) error
	Logger     *zap.Logger
}

// Preference is what one member knows about the priorities of the voters. Any goroutine may call its methods.
type Preference struct {
	o      Options
	commit uint64 // at the last look; only Run uses it

	mu     sync.Mutex        // guards the fields below, and those of the voters
	voters map[uint64]*voter // the others, as of the last look
	leader uint64            // the last one that was known
	since  time.Time         // when it became known
}

// voter is another member with a vote.
type voter struct {
	priority  int64
	connected time.Time // beginning of the connection on which it has told its priority
	good      int       // looks in a row at which it was ready to lead
	setbacks  int
	heldUntil time.Time // because of its last setback
}

// New returns a Preference that knows no priorities yet.
func New(o Options) *Preference { return &Preference{o: o, voters: map[uint64]*voter{}} }

// Rank returns the priority of a voter, 0 if that is unknown, and the lowest number while it waits after a setback.
func (p *Preference) Rank(id uint64) int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if v := p.voters[id]; v != nil && time.Now().Before(v.heldUntil) {
		return math.MinInt64
	}
	return p.priority(id)
}

func (p *Preference) priority(id uint64) int64 {
	if id == p.o.ID {
		return p.o.Priority
	}
	if v := p.voters[id]; v != nil {
		return v.priority
	}
	return 0
}

// NoteLeader must be called at each change of the leader, with 0 for none. It does not block.
func (p *Preference) NoteLeader(id uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if id == 0 || id == p.leader {
		return
	}
	if old := p.voters[p.leader]; old != nil {
		if time.Since(p.since) >= p.wait(maxDoublings) {
			old.setbacks = 0
		}
		if p.priority(id) < old.priority {
			p.setBack(old)
		}
	}
	p.leader, p.since = id, time.Now()
}

func (p *Preference) wait(doublings int) time.Duration {
	return patience * p.o.ElectionTimeout << min(doublings, maxDoublings)
}

func (p *Preference) setBack(v *voter) {
	v.heldUntil, v.good = time.Now().Add(p.wait(v.setbacks)), 0
	v.setbacks++
}

// Run looks at the voters until ctx ends. It returns nil.
func (p *Preference) Run(ctx context.Context) error {
	for backoff.Sleep(ctx, p.o.ElectionTimeout) == nil {
		if to := p.look(ctx); to != 0 {
			p.handOver(ctx, to)
		}
	}
	return nil
}

// look asks new connections and candidates, and returns the voter that should lead instead of this member, or 0.
func (p *Preference) look(ctx context.Context) (best uint64) {
	connections := map[uint64]time.Time{}
	if all := p.o.Voters(); slices.Contains(all, p.o.ID) {
		for _, id := range all {
			if id != p.o.ID {
				connections[id] = p.o.Peers.ActiveSince(id)
			}
		}
	}
	leads, committed := p.o.Leader() == p.o.ID, p.commit
	p.commit = p.o.Commit()
	info := func(ctx context.Context, id uint64) (*peerpb.InfoResponse, error) {
		return p.o.Peers.Info(ctx, id, &peerpb.InfoRequest{})
	}
	answers := ask.All(ctx, p.o.ElectionTimeout, p.toAsk(connections, leads), info)

	p.mu.Lock()
	defer p.mu.Unlock()
	highest := p.o.Priority
	for _, a := range answers {
		v, card := p.voters[a.To], a.Value
		if a.Err != nil || card.MemberId != a.To {
			v.good = 0
			continue
		}
		v.priority, v.connected = card.Priority, connections[a.To]
		if v.good++; !leads || !card.Fit || card.Leader != p.o.ID || card.AppliedIndex < committed {
			v.good = 0
		}
		if v.priority > highest && v.good >= goodLooks && time.Since(v.connected) >= p.wait(0) && !time.Now().Before(v.heldUntil) {
			best, highest = a.To, v.priority
		}
	}
	return best
}

// toAsk updates the list of voters, and returns those that a look must ask.
func (p *Preference) toAsk(connections map[uint64]time.Time, leads bool) (ids []uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.voters, func(id uint64, _ *voter) bool {
		_, votes := connections[id]
		return !votes
	})
	for id, since := range connections {
		v := cmp.Or(p.voters[id], new(voter))
		p.voters[id] = v
		if !since.IsZero() && (!since.Equal(v.connected) || leads && v.priority > p.o.Priority) {
			ids = append(ids, id)
		} else {
			v.good = 0
		}
	}
	slices.Sort(ids)
	return ids
}

// handOver tries only once, because writes wait during a transfer.
func (p *Preference) handOver(ctx context.Context, to uint64) {
	p.o.Logger.Info("handing the leadership over to a voter with a higher priority", zap.Stringer("to", member.ID(to)),
		zap.Int64("its-priority", p.Rank(to)), zap.Int64("own-priority", p.o.Priority))
	limited, cancel := context.WithTimeout(ctx, p.o.ElectionTimeout)
	defer cancel()
	err := p.o.MoveLeader(limited, to)
	if err == nil || ctx.Err() != nil {
		return
	}
	p.mu.Lock()
	p.setBack(p.voters[to])
	p.mu.Unlock()
	p.o.Logger.Warn("the voter with a higher priority has not taken the leadership; will retry later",
		zap.Stringer("to", member.ID(to)), zap.Error(err))
}
