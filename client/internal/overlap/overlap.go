// Package overlap lets a slow handshake of a gRPC connection continue beside the next attempts to connect.
//
// By default, gRPC makes one attempt at a time. With a short limit, it never reaches a slow server. With a long one,
// it waits for a frozen server although a load balancer would pass the next attempt to a healthy one.
//
// This package is a balancing policy for a single address, which acts like pick_first until the dialer calls
// [KeepSlow]. Then calls fail as if the attempt had timed out, and the next attempt begins. The first one that succeeds
// carries all calls, and ends the other. At most two attempts run at a time.
//
// The package has no goroutines. policy.mu is held during calls to gRPC, which calls back on its own goroutine.
package overlap

import (
	"context"
	"fmt"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/balancer"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/resolver"
)

const name = "coordd_overlap"

// gRPC permits the registration only during initialization.
func init() { balancer.Register(builder{}) }

// Policy returns the option that makes a connection use this package. Its target must resolve to one fixed address.
func Policy() grpc.DialOption {
	return grpc.WithDefaultServiceConfig(`{"loadBalancingConfig": [{"` + name + `": {}}]}`)
}

// KeepSlow reports whether an attempt may continue after its time limit. If not, the caller must end it. ctx is the
// context that gRPC has passed to the dialer.
func KeepSlow(ctx context.Context) bool {
	l, ok := credentials.ClientHandshakeInfoFromContext(ctx).Attributes.Value(laneKey{}).(*lane)
	return ok && l.policy.keepSlow(l)
}

// laneKey is the key of a lane in the attributes of its address.
type laneKey struct{}

// lane makes one attempt after the other.
type lane struct {
	policy *policy
	conn   balancer.SubConn
	state  connectivity.State // guarded by policy.mu
}

// String keeps gRPC's log from reading the fields without the mutex.
func (*lane) String() string { return name }

type builder struct{}

// Name implements balancer.Builder.
func (builder) Name() string { return name }

// Build implements balancer.Builder.
func (builder) Build(cc balancer.ClientConn, o balancer.BuildOptions) balancer.Balancer {
	step := "error reading server preface"
	if o.DialCreds != nil && o.DialCreds.Info().SecurityProtocol == "tls" {
		step = "transport: authentication handshake failed"
	}
	return &policy{cc: cc, timeout: fmt.Errorf(`connection error: desc = "%s: i/o timeout"`, step)}
}

// policy is the balancer of one gRPC connection.
type policy struct {
	cc      balancer.ClientConn
	timeout error // has the text of gRPC's own error, which package errtext recognizes

	mu      sync.Mutex
	address resolver.Address
	current *lane // nil before the address is known, and after Close
	slow    *lane // continues one attempt after its limit; or nil
	state   connectivity.State
}

// UpdateClientConnState implements balancer.Balancer.
func (p *policy) UpdateClientConnState(s balancer.ClientConnState) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.current != nil {
		return nil
	}
	if len(s.ResolverState.Addresses) == 0 {
		return balancer.ErrBadResolverState
	}
	p.address = s.ResolverState.Addresses[0]
	return p.openLocked()
}

// openLocked makes a new lane the current one. It fails only if the connection is closed.
func (p *policy) openLocked() (err error) {
	l := &lane{policy: p}
	address := p.address
	address.Attributes = address.Attributes.WithValue(laneKey{}, l)
	l.conn, err = p.cc.NewSubConn([]resolver.Address{address}, balancer.NewSubConnOptions{
		StateListener: func(s balancer.SubConnState) { p.changed(l, s) },
	})
	if err != nil {
		return err
	}
	p.current = l
	l.conn.Connect()
	return nil
}

func (p *policy) keepSlow(l *lane) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l != p.current || l.state != connectivity.Connecting || p.slow != nil || p.openLocked() != nil {
		return false
	}
	p.slow = l
	p.publishLocked(connectivity.TransientFailure, picker{err: p.timeout})
	return true
}

// changed handles the new state of a lane.
func (p *policy) changed(l *lane, s balancer.SubConnState) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l != p.current && l != p.slow {
		return
	}
	hadFailed := l.state == connectivity.TransientFailure
	l.state = s.ConnectivityState
	switch {
	case l.state == connectivity.Ready:
		if l == p.slow {
			p.current, p.slow = p.slow, p.current
		}
		p.dropSlowLocked()
		p.publishLocked(l.state, picker{ready: l.conn})
	case l.state == connectivity.TransientFailure:
		p.publishLocked(l.state, picker{err: s.ConnectionError})
	case l == p.slow:
		p.dropSlowLocked()
	case l.state == connectivity.Idle && hadFailed:
		// gRPC's backoff is over.
		l.conn.Connect()
	case l.state == connectivity.Idle:
		p.publishLocked(l.state, picker{idle: l.conn, err: balancer.ErrNoSubConnAvailable})
	case l.state == connectivity.Connecting && p.state != connectivity.TransientFailure:
		// Calls wait only for the first attempt. After a failure, they fail at once until an attempt succeeds.
		p.publishLocked(l.state, picker{err: balancer.ErrNoSubConnAvailable})
	}
}

func (p *policy) dropSlowLocked() {
	if p.slow != nil {
		p.slow.conn.Shutdown()
		p.slow = nil
	}
}

func (p *policy) publishLocked(state connectivity.State, calls picker) {
	p.state = state
	p.cc.UpdateState(balancer.State{ConnectivityState: state, Picker: calls})
}

// ExitIdle implements balancer.Balancer.
func (p *policy) ExitIdle() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.current != nil && p.state == connectivity.Idle {
		p.current.conn.Connect()
	}
}

// Close implements balancer.Balancer.
func (p *policy) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dropSlowLocked()
	if p.current != nil {
		p.current.conn.Shutdown()
		p.current = nil
	}
}

// ResolverError implements balancer.Balancer. The resolver of a fixed address never fails.
func (*policy) ResolverError(error) {}

// UpdateSubConnState implements balancer.Balancer. gRPC calls the listener of the lane instead.
func (*policy) UpdateSubConnState(balancer.SubConn, balancer.SubConnState) {}

// picker gives each call the same connection or error.
type picker struct {
	ready balancer.SubConn
	idle  balancer.SubConn // a call makes it connect
	err   error
}

// Pick implements balancer.Picker.
func (p picker) Pick(balancer.PickInfo) (balancer.PickResult, error) {
	if p.idle != nil {
		p.idle.Connect()
	}
	return balancer.PickResult{SubConn: p.ready}, p.err
}
