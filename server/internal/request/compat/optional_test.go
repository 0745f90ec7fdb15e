package compat

import (
	"errors"
	"testing"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/server/internal/health"
)

// partial has some optional methods of a node and of a transport.
type partial struct{}

func (partial) Leader() uint64                 { return 7 }
func (partial) Health() health.State           { return health.State{Slow: "slow"} }
func (partial) RoundTrip(uint64) time.Duration { return time.Second }

func TestPartialNode(t *testing.T) {
	n := OfNode(partial{})
	if s, changed := n.FollowHealth(); s.Slow != "slow" || changed != nil || n.AwaitLeader(t.Context()) != 7 {
		t.Errorf("the defaults ignore the node's own methods: %+v", s)
	}
	if n.Origin() != 0 || n.FormatLevel() != 0 || n.BeginWrites().Origin != 0 || n.History != nil || n.Quotas != nil || n.Reports != nil || n.Leased != nil {
		t.Errorf("the node has gained abilities: %+v", n)
	}
	if _, _, err := n.MemberAddReplica(t.Context(), nil); !errors.Is(err, errs.ErrReplicasUnsupported) {
		t.Errorf("adding a replica: %v", err)
	}
}

func TestPartialTransport(t *testing.T) {
	l := OfTransport(partial{})
	if l.RoundTrip(1) != time.Second || l.Hears || !l.Heard(1).IsZero() || l.Reversed(1) || l.Failure(1) != nil || l.Connections(1) != nil {
		t.Errorf("got %+v", l)
	}
}
