// Package compat declares the methods that the parts of a member have gained since their interfaces were released.
// Those interfaces cannot grow. Package server asserts at compile time that its own parts have all methods. A part of
// another program may have any of them, and gets a default for each of the others.
package compat

import (
	"context"
	"iter"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/server/internal/health"
)

// Or returns part if it implements the interface T, and otherwise fallback.
func Or[T any](part any, fallback T) T {
	if t, ok := part.(T); ok {
		return t
	}
	return fallback
}

// Owners extends rpc.Leases.
type Owners interface {
	SetOwner(ctx context.Context, r *coorddpb.SetOwnerRequest) (*coorddpb.SetOwnerResponse, error)
	ListOwners(ctx context.Context) ([]*coorddpb.Owner, error)
	LeaseOwner(id int64) string
}

// Generations extends lock.Leases.
type Generations interface {
	LeaseGeneration(id int64) uint64
}

// Restored extends membership.Log.
type Restored interface {
	// FirstRevision returns the revision at which the cluster continues if it is a successor.
	FirstRevision() int64
}

// Passwords extends rpc.Credentials.
type Passwords interface {
	CallerByPassword(ctx context.Context, name, password string) (*auth.Caller, error)
}

type (
	healthReporter interface{ Health() health.State }
	healthFollower interface {
		FollowHealth() (health.State, <-chan struct{})
	}
	leaderWaiter   interface{ AwaitLeader(context.Context) uint64 }
	originReporter interface{ Origin() uint64 }
	levelReporter  interface{ FormatLevel() member.Level }
	writeStarter   interface {
		BeginWrites() *coorddpb.BeginResponse
	}
	leasedKeyLister interface {
		LeasedKeys() iter.Seq2[int64, string]
	}
	guardedSnapshotter interface {
		GuardedSnapshot(context.Context) (*backend.Snapshot, error) // checks while it is read
	}
	verifiedSnapshotter interface {
		VerifiedSnapshot(context.Context) (*backend.Snapshot, error) // checks first
	}
	replicaAdder interface {
		MemberAddReplica(ctx context.Context, peerURLs []string) (*rpcpb.Member, []*rpcpb.Member, error)
	}
	historyReader interface {
		Times(ctx context.Context, revisions []int64) ([]*coorddpb.ChangeTime, error)
		RevisionAt(ctx context.Context, t time.Time) (int64, error)
	}
	quotaStore interface {
		SetQuota(ctx context.Context, r *coorddpb.SetQuotaRequest) (*coorddpb.SetQuotaResponse, error)
		DeleteQuota(ctx context.Context, r *coorddpb.DeleteQuotaRequest) (*coorddpb.DeleteQuotaResponse, error)
		ListQuotas(ctx context.Context, serializable bool) ([]*coorddpb.Quota, error)
		ReadableQuotas(ctx context.Context) []*coorddpb.Quota
	}
	describer interface {
		Describe(ctx context.Context) *coorddpb.DescribeResponse
		AddToReports(add func(*coorddpb.MemberReport))
	}
)

// Node has all optional methods of a node.
type Node interface {
	healthReporter
	healthFollower
	leaderWaiter
	originReporter
	levelReporter
	writeStarter
	replicaAdder
	leasedKeyLister
	historyReader
	quotaStore
	describer
	guardedSnapshotter
	verifiedSnapshotter
}

// NodeMethods are the optional methods of one node. A named field is nil if the node lacks its methods.
type NodeMethods struct {
	healthReporter
	healthFollower
	leaderWaiter
	originReporter
	levelReporter
	writeStarter
	replicaAdder
	Leased   leasedKeyLister
	History  historyReader
	Quotas   quotaStore
	Reports  describer
	Guarded  guardedSnapshotter
	Verified verifiedSnapshotter
}

// OfNode returns the optional methods of n. By default, it is a voter that works and never waits for a handover.
func OfNode(n interface{ Leader() uint64 }) NodeMethods {
	state := Or[healthReporter](n, plainNode{})
	d := plainNode{n, state}
	return NodeMethods{
		healthReporter: state,
		healthFollower: Or[healthFollower](n, d),
		leaderWaiter:   Or[leaderWaiter](n, d),
		originReporter: Or[originReporter](n, d),
		levelReporter:  Or[levelReporter](n, d),
		writeStarter:   Or[writeStarter](n, d),
		replicaAdder:   Or[replicaAdder](n, d),
		Leased:         Or[leasedKeyLister](n, nil),
		History:        Or[historyReader](n, nil),
		Quotas:         Or[quotaStore](n, nil),
		Reports:        Or[describer](n, nil),
		Guarded:        Or[guardedSnapshotter](n, nil),
		Verified:       Or[verifiedSnapshotter](n, nil),
	}
}

type plainNode struct {
	node  interface{ Leader() uint64 }
	state healthReporter
}

func (plainNode) Health() health.State                            { return health.State{} }
func (p plainNode) FollowHealth() (health.State, <-chan struct{}) { return p.state.Health(), nil }
func (p plainNode) AwaitLeader(context.Context) uint64            { return p.node.Leader() }
func (plainNode) Origin() uint64                                  { return 0 }
func (plainNode) FormatLevel() member.Level                       { return 0 }
func (plainNode) BeginWrites() *coorddpb.BeginResponse            { return new(coorddpb.BeginResponse) }
func (plainNode) MemberAddReplica(context.Context, []string) (*rpcpb.Member, []*rpcpb.Member, error) {
	return nil, nil, errs.ErrReplicasUnsupported
}

type (
	failureReporter   interface{ Failure(id uint64) error }
	routeReporter     interface{ Reversed(id uint64) bool }
	connectionLister  interface{ Connections(id uint64) []string }
	roundTripReporter interface{ RoundTrip(id uint64) time.Duration }
	contactReporter   interface{ Heard(id uint64) time.Time }
)

// Transport has all optional methods of a transport.
type Transport interface {
	failureReporter
	routeReporter
	connectionLister
	roundTripReporter
	contactReporter
}

// Links are the optional methods of one transport.
type Links struct {
	failureReporter
	routeReporter
	connectionLister
	roundTripReporter
	contactReporter
	Hears bool // Heard is not the default
}

// OfTransport returns the optional methods of t. By default, they return zero values.
func OfTransport(t any) Links {
	var d plainTransport
	_, hears := t.(contactReporter)
	return Links{
		failureReporter:   Or[failureReporter](t, d),
		routeReporter:     Or[routeReporter](t, d),
		connectionLister:  Or[connectionLister](t, d),
		roundTripReporter: Or[roundTripReporter](t, d),
		contactReporter:   Or[contactReporter](t, d),
		Hears:             hears,
	}
}

type plainTransport struct{}

func (plainTransport) Failure(uint64) error           { return nil }
func (plainTransport) Reversed(uint64) bool           { return false }
func (plainTransport) Connections(uint64) []string    { return nil }
func (plainTransport) RoundTrip(uint64) time.Duration { return 0 }
func (plainTransport) Heard(uint64) time.Time         { return time.Time{} }
