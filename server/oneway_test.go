package server

import (
	"context"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A member that cannot connect to the others serves after a restart, and reports its links.
func TestMemberThatCannotDial(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3).run()
		c.stop(2)
		c.write(0, "missed")
		c.cfgs[2].PeerDialer = func(ctx context.Context, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		n := c.start(2)
		select {
		case <-n.admitter.Detector.Admitted():
		case <-time.After(2*n.cfg.electionTimeout() - n.cfg.Tick):
			t.Error("its first questions get no answer")
		}
		c.ready(n)
		c.has(2, "missed")
		c.write(2, "new")
		time.Sleep(time.Second)
		for _, m := range n.Describe(t.Context()).Members {
			for _, l := range m.Report.Links {
				if own := m.Member.ID == n.ID(); !l.Connected || l.Reversed != own || strings.Contains(l.Error, "http://") != own {
					t.Errorf("%s reports %v", m.Member.Name, l)
				}
			}
		}
	})
}
