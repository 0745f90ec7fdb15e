package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/peer"
	"github.com/coordd/coordd/pkg/raftcodec"
	"github.com/coordd/coordd/server"
)

// errLost is the error of a call between members that the network has lost. It has the code that
// gRPC uses.
var errLost = status.Error(codes.Unavailable, "sim: the network lost the call")

// hop delivers a call, or its response, in one direction. It fails like a broken connection if the
// message is lost.
func (n *network) hop(ctx context.Context, from, to uint64) (*endpoint, error) {
	there := make(chan *endpoint, 1)
	if !n.post(from, to, true, func(e *endpoint) { there <- e }) {
		return nil, errLost
	}
	lost := time.NewTimer(3 * time.Second)
	defer lost.Stop()
	select {
	case e := <-there:
		return e, nil
	case <-lost.C:
		return nil, errLost
	case <-ctx.Done():
		return nil, status.FromContextError(ctx.Err()).Err()
	}
}

// endpoint connects a running member with the network. It implements server.Transport.
type endpoint struct {
	network *network
	cfg     peer.Config
	host    uint64 // by which the network knows the machine, see member.id
	url     string
	since   time.Time
	ctx     context.Context // ends when the endpoint is closed
	cancel  context.CancelFunc
	wg      sync.WaitGroup
	dead    atomic.Bool   // set when the life of the member has ended: nothing is sent or received
	gone    chan struct{} // closed when dead is set
	closed  atomic.Bool
	spoken  atomic.Int64  // number of Raft messages that it has sent
	silent  atomic.Bool   // set before off if the machine has lost power, so it refuses no connections
	alert   chan struct{} // holds a token if another member may have begun to refuse connections

	mu      sync.Mutex           // guards the fields below
	members map[uint64][]string  // peer URLs of the other members
	callers map[uint64]string    // peer URLs that other members have given when they called
	streams map[uint64]*endpoint // the last results of dial
	heard   map[uint64]time.Time // when the last message of each member arrived
	sending map[uint64]bool      // members to which a snapshot is being sent
}

var _ server.Transport = (*endpoint)(nil)

// newEndpoint returns the endpoint of a member that starts and has the given peer URL.
func (n *network) newEndpoint(cfg peer.Config, host uint64, url string) *endpoint {
	e := &endpoint{network: n, cfg: cfg, host: host, url: url, since: time.Now(), gone: make(chan struct{}), callers: map[uint64]string{}, sending: map[uint64]bool{}}
	e.alert, e.streams, e.heard = make(chan struct{}, 1), map[uint64]*endpoint{}, map[uint64]time.Time{}
	e.ctx, e.cancel = context.WithCancel(context.Background())
	return e
}

// Start connects the endpoint with the network.
func (e *endpoint) Start() {
	e.network.set(func() {
		e.network.unplugLocked(e.host)
		e.network.endpoints = append(e.network.endpoints, e)
		delete(e.network.ended, e.url)
	})
	if e.cfg.Gone != nil {
		e.wg.Go(e.reportRefusals)
	}
	if e.cfg.Called != nil {
		e.wg.Go(e.keepStreams)
	}
}

// Serve returns an error, because the network has no listeners.
func (e *endpoint) Serve(net.Listener) error {
	return errors.New("sim: the simulated network has no listeners")
}

// SetMembers sets the other members.
func (e *endpoint) SetMembers(urls map[uint64][]string) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.members = maps.Clone(urls)
	return nil
}

// knows reports whether this member knows another one by the list of members, and not only by its calls.
func (e *endpoint) knows(id uint64) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.members[id] != nil
}

// Callers returns the members that have called this one without being known.
func (e *endpoint) Callers() map[uint64][]string {
	e.mu.Lock()
	defer e.mu.Unlock()
	all := map[uint64][]string{}
	for id, url := range e.callers {
		if e.members[id] == nil {
			all[id] = []string{url}
		}
	}
	return all
}

// off disconnects the endpoint from the network at once.
func (e *endpoint) off() {
	if e.dead.Swap(true) {
		return
	}
	close(e.gone)
	e.network.set(func() {
		if e.network.onLocked(e.host) != e {
			return
		}
		e.network.unplugLocked(e.host)
		if !e.silent.Load() {
			e.network.ended[e.url] = e.host
			e.network.alertLocked()
		}
	})
}

// Close disconnects the endpoint and waits for its goroutines.
func (e *endpoint) Close() error {
	e.mu.Lock() // no snapshot starts after this
	e.closed.Store(true)
	e.mu.Unlock()
	e.off()
	e.cancel()
	e.wg.Wait()
	return nil
}

// Send sends messages. A paused member blocks here: its drive loop calls Send in each round, and
// everything else in the member waits for the drive loop.
func (e *endpoint) Send(msgs []*raftpb.Message) {
	paused := e.network.paused(e.host)
	if paused != nil {
		select {
		case <-paused:
		case <-e.gone:
		}
	}
	if e.dead.Load() || e.muted() {
		return
	}
	e.spoken.Add(int64(len(msgs)))
	var taken []*raftpb.Message // pulses that have left with an earlier message
	for i, m := range msgs {
		to := m.GetTo()
		if slices.Contains(taken, m) {
			continue
		}
		if vote := m.GetType() == raftpb.MsgPreVote || m.GetType() == raftpb.MsgVote; vote && paused != nil {
			continue // a result of ticks during the pause; a process that is stopped has no ticks
		}
		if m.GetType() == raftpb.MsgSnap {
			if !e.startSnapshot(m) {
				e.cfg.Raft.ReportSnapshot(to, false)
			}
			continue
		}
		batch := append(make([]*raftpb.Message, 0, 2), m)
		for _, p := range msgs[i+1:] {
			if isPulse(p) && p.GetTo() == to && !slices.Contains(taken, p) {
				batch, taken = append(batch, p), append(taken, p)
			}
		}
		data, origin := raftcodec.AppendBatch(nil, batch), e.cfg.Origin()
		// The product sends each frame once, on a stream that delivers it once. Raft tolerates
		// duplicates of all messages except proposals: a duplicate would add a second entry.
		once := m.GetType() == raftpb.MsgProp
		o := e.dial(to)
		sent := o != nil && e.network.post(e.host, o.host, once, func(o *endpoint) { o.receive(e, origin, data) })
		if !sent && !isPulse(m) {
			e.cfg.Raft.ReportUnreachable(to)
		}
	}
}

func isPulse(m *raftpb.Message) bool { return m.GetType() == raftpb.MsgBeat }

// Heard returns when a message of another member last arrived, or the zero time.
func (e *endpoint) Heard(id uint64) time.Time {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.heard[id]
}

// receive passes a message of another member, whose data have the given origin, to this one.
func (e *endpoint) receive(from *endpoint, origin uint64, data []byte) {
	if !e.accepts(from) || !peer.SameOrigin(origin, e.cfg.Origin()) {
		return
	}
	e.mu.Lock()
	e.callers[from.cfg.MemberID], e.heard[from.cfg.MemberID] = from.url, time.Now()
	e.mu.Unlock()
	msgs, err := raftcodec.DecodeBatch(data) // the result may refer to data, which nothing else uses
	if err != nil {
		panic(fmt.Sprintf("sim: cannot decode a message that this process encoded: %v", err))
	}
	e.cfg.Raft.Step(msgs)
}

// startSnapshot starts to send a snapshot for m. It reports false if one is already being sent to
// the same member.
func (e *endpoint) startSnapshot(m *raftpb.Message) bool {
	to := m.GetTo()
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.sending[to] || e.closed.Load() {
		return false
	}
	e.sending[to] = true
	e.wg.Go(func() {
		err := e.sendSnapshot(m)
		e.mu.Lock()
		delete(e.sending, to)
		e.mu.Unlock()
		e.cfg.Raft.ReportSnapshot(to, err == nil)
	})
	return true
}

// sendSnapshot sends the current data file and then the message, and waits until the receiver has
// stored the file.
func (e *endpoint) sendSnapshot(m *raftpb.Message) (err error) {
	snap, err := e.cfg.Source(e.ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, snap.Close()) }()
	if have, want := snap.Metadata.GetIndex(), m.GetSnapshot().GetMetadata().GetIndex(); have < want {
		return fmt.Errorf("sim: the data file is at entry %d, but raft needs %d", have, want)
	}
	var file bytes.Buffer
	if _, err := snap.Data.WriteTo(&file); err != nil {
		return err
	}
	from, to := e.cfg.MemberID, m.GetTo()
	other, err := e.reach(e.ctx, to)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(e.ctx)
	defer cancel()
	rng := rand.New(rand.NewPCG(from, snap.Metadata.GetIndex()))
	if err := other.cfg.Store(ctx, snap.Metadata, snap.Size, &slowReader{&file, rng, func() bool { return e.ActiveSince(to).IsZero() }}); err != nil {
		return err
	}
	pause(ctx, time.Duration(rng.Int64N(int64(slowestPart)))) // the receiver may lose power with the complete file
	if other.dead.Load() || ctx.Err() != nil {                // the receiver may have deleted the file when ctx ended
		return errLost
	}
	other.receive(e, e.cfg.Origin(), raftcodec.AppendBatch(nil, []*raftpb.Message{{
		Type: m.Type, To: m.To, From: m.From, Term: m.Term, Snapshot: &raftpb.Snapshot{Metadata: snap.Metadata},
	}}))
	_, err = e.network.hop(e.ctx, other.host, e.host)
	return err
}

// slowestPart is the longest time that a part of a snapshot takes.
const slowestPart = 20 * time.Millisecond

// slowReader reads a snapshot in parts, each after a pause. So the receiver may lose power, or the
// connection may break, when the receiver has a part of the file.
type slowReader struct {
	file   *bytes.Buffer
	rng    *rand.Rand
	broken func() bool // reports whether the receiver cannot be reached
}

// Read reads up to 8 KiB.
func (r *slowReader) Read(p []byte) (int, error) {
	time.Sleep(time.Duration(r.rng.Int64N(int64(slowestPart))))
	if r.broken() {
		return 0, errLost
	}
	return r.file.Read(p[:min(len(p), 8<<10)])
}

// ActiveSince returns the time since which a member has been reachable, or the zero time if it is
// not.
func (e *endpoint) ActiveSince(id uint64) time.Time {
	e.holdTimers()
	o := e.dial(id)
	if o == nil || e.muted() || !e.linked(o) || !o.accepts(e) {
		return time.Time{}
	}
	if o.since.After(e.since) {
		return o.since
	}
	return e.since
}

// Queued returns 0, because messages leave the member at once.
func (e *endpoint) Queued(uint64) (bytes int) { return 0 }

// The simulation has no connections that a report could describe.

func (e *endpoint) Failure(uint64) error           { return nil }
func (e *endpoint) Reversed(uint64) bool           { return false }
func (e *endpoint) Connections(uint64) []string    { return nil }
func (e *endpoint) RoundTrip(uint64) time.Duration { return 0 }

// LeaseKeepAlive asks another member to renew leases.
func (e *endpoint) LeaseKeepAlive(ctx context.Context, to uint64, r *peerpb.LeaseKeepAliveRequest) (*peerpb.LeaseKeepAliveResponse, error) {
	return call(ctx, e, to, r, peer.Service.LeaseKeepAlive)
}

// LeaseTimeToLive asks another member for the remaining TTL of a lease.
func (e *endpoint) LeaseTimeToLive(ctx context.Context, to uint64, r *rpcpb.LeaseTimeToLiveRequest) (*rpcpb.LeaseTimeToLiveResponse, error) {
	return call(ctx, e, to, r, peer.Service.LeaseTimeToLive)
}

// Promote calls another member.
func (e *endpoint) Promote(ctx context.Context, to uint64, r *peerpb.PromoteRequest) (*peerpb.PromoteResponse, error) {
	return call(ctx, e, to, r, peer.Service.Promote)
}

// Info asks another member for its identity.
func (e *endpoint) Info(ctx context.Context, to uint64, r *peerpb.InfoRequest) (*peerpb.InfoResponse, error) {
	return call(ctx, e, to, r, peer.Service.Info)
}

// call calls a method of another member's service over the simulated network.
func call[Req, Resp any](ctx context.Context, e *endpoint, to uint64, r Req, f func(peer.Service, context.Context, Req) (Resp, error)) (resp Resp, err error) {
	other, err := e.reach(ctx, to)
	if err != nil {
		return resp, err
	}
	answer, answerErr := f(other.cfg.Service, ctx, r)
	if other.dead.Load() {
		return resp, errLost
	}
	if _, err := e.network.hop(ctx, other.host, e.host); err != nil {
		return resp, err
	}
	return answer, answerErr
}
