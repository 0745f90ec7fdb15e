package server

import (
	"context"
	"errors"
	"testing"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/testenv"
)

// The leader clears the alarm NOSPACE of a member that is down. Otherwise, the cluster would refuse writes
// until that member is back.
func TestAlarmOfMemberThatIsDown(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	c := newCluster(t, 3).run()
	leader := c.leader()
	for i, n := range c.nodes {
		if n == leader {
			continue
		}
		c.stop(i)
		if err := raiseNoSpace(t.Context(), leader, n.ID()); err != nil {
			t.Fatal(err)
		}
		break
	}
	c.eventually("the alarm is cleared", func() error {
		if leader.Alarmed(rpcpb.AlarmType_NOSPACE) {
			return errors.New("still active")
		}
		return nil
	})
	put(t, leader, "k", "v")
}

// raiseNoSpace raises the alarm NOSPACE of a member through n.
func raiseNoSpace(ctx context.Context, n *Node, of uint64) error {
	_, err := n.Alarm(ctx, &rpcpb.AlarmRequest{Action: rpcpb.AlarmRequest_ACTIVATE, MemberID: of, Alarm: rpcpb.AlarmType_NOSPACE})
	return err
}
