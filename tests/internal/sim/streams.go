package sim

import (
	"context"
	"slices"
	"time"

	"github.com/coordd/coordd/api/peerpb"
	asking "github.com/coordd/coordd/cluster/ask"
	"github.com/coordd/coordd/peer"
)

// redial is the time between two attempts to open a stream, as in package peer.
const redial = 100 * time.Millisecond

// dial returns the member with an id if it listens at a peer URL that this member has for it, or else nil. If copies
// of the member listen at several, it chooses as package peer does: it keeps a stream that works, and otherwise takes
// the first URL at which it gets one.
func (e *endpoint) dial(to uint64) *endpoint {
	e.mu.Lock()
	urls, last := append(append(make([]string, 0, 4), e.members[to]...), e.callers[to]), e.streams[to]
	e.mu.Unlock()
	found := make([]*endpoint, 0, 4)
	for _, url := range slices.Compact(urls) {
		if o := e.network.at(url); o != nil && o.cfg.MemberID == to && !slices.Contains(found, o) {
			found = append(found, o)
		}
	}
	if len(found) == 0 {
		return nil
	}
	o := found[0]
	if len(found) > 1 {
		found = slices.DeleteFunc(found, func(o *endpoint) bool { return !e.linked(o) || !o.accepts(e) })
		if len(found) > 0 {
			o = found[max(0, slices.Index(found, last))]
		}
	}
	if o != last {
		e.mu.Lock()
		e.streams[to] = o
		e.mu.Unlock()
	}
	return o
}

// muted reports whether this member may have no streams.
func (e *endpoint) muted() bool { return e.cfg.Mute != nil && e.cfg.Mute() != nil }

// accepts reports whether this member accepts the calls of another one.
func (e *endpoint) accepts(from *endpoint) bool {
	return e.cfg.ClusterID == from.cfg.ClusterID && e.cfg.Admit(from.cfg.MemberID) == nil && peer.SameOrigin(e.cfg.Origin(), from.cfg.Origin())
}

// linked reports whether the network carries messages between two members in both directions.
func (e *endpoint) linked(o *endpoint) bool {
	e.network.mu.Lock()
	defer e.network.mu.Unlock()
	return !e.dead.Load() && !e.network.cutLocked(e.host, o.host) && !e.network.cutLocked(o.host, e.host)
}

// reach delivers a call to the member with an id, and returns that member.
func (e *endpoint) reach(ctx context.Context, to uint64) (*endpoint, error) {
	o := e.dial(to)
	if o == nil || e.dead.Load() {
		return nil, errLost
	}
	there, err := e.network.hop(ctx, e.host, o.host)
	if err == nil && (there != o || !o.accepts(e)) {
		return nil, errLost
	}
	return there, err
}

// keepStreams shows this member to whoever listens at the addresses of its members: once if it is accepted there,
// and otherwise again and again.
func (e *endpoint) keepStreams() {
	open := map[string]*endpoint{}
	for e.ctx.Err() == nil {
		pause(e.ctx, redial)
		e.mu.Lock()
		members := e.members // SetMembers replaces the map
		e.mu.Unlock()
		for id, urls := range members {
			for _, url := range urls {
				open[url] = e.openStream(id, e.network.at(url), open[url])
			}
		}
	}
}

// openStream returns o if it accepts a stream for the member id, or else nil. before is the last result.
func (e *endpoint) openStream(id uint64, o, before *endpoint) *endpoint {
	if o == nil || o == e || o.cfg.Called == nil || e.muted() || !e.linked(o) {
		return nil
	}
	if o.cfg.MemberID != id || !o.accepts(e) {
		o.cfg.Called(e.cfg.URLs(), false, e.network.certified)
		return nil
	}
	if o != before {
		o.mu.Lock()
		o.callers[e.cfg.MemberID] = e.url
		o.mu.Unlock()
		o.cfg.Called(e.cfg.URLs(), true, e.network.certified)
	}
	return o
}

// infoNetwork is the network of a member that has a list of its cluster. Only its calls of Info arrive.
type infoNetwork struct{ m *member }

// Found implements ask.Network.
func (infoNetwork) Found(context.Context, asking.Address, *peerpb.FoundRequest) (*peerpb.FoundResponse, error) {
	return nil, errLost
}

// Join implements ask.Network.
func (infoNetwork) Join(context.Context, string, *peerpb.JoinRequest) (*peerpb.JoinResponse, error) {
	return nil, errLost
}

// Answer implements ask.Network.
func (infoNetwork) Answer(func(context.Context, *peerpb.FoundRequest) (*peerpb.FoundResponse, error)) (stop func() error) {
	return func() error { return nil }
}

// LastCaller implements ask.Network.
func (infoNetwork) LastCaller() (urls []string, at time.Time) { return nil, time.Time{} }

// Info asks whoever listens at an address to which cluster it belongs. It needs no endpoint.
func (i infoNetwork) Info(ctx context.Context, to asking.Address, r *peerpb.InfoRequest) (*peerpb.InfoResponse, error) {
	m := i.m
	n := m.c.network
	other := n.at(to.URL)
	if other == nil {
		return nil, errLost
	}
	other, err := n.hop(ctx, m.id, other.host)
	if err != nil {
		return nil, err
	}
	info, err := other.cfg.Service.Info(ctx, r)
	if other.dead.Load() || !n.post(other.host, m.id, true, func(*endpoint) {}) {
		return nil, errLost
	}
	return info, err
}
