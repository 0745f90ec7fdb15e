package server

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/api/memberpb"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/testenv"
)

// A cluster is upgraded member by member, and then downgraded. At any time, members that do not fit are
// refused, and say why.
func TestRollingUpgradeAndDowngrade(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		for i := range c.cfgs {
			c.cfgs[i].VersionInterval = 20 * time.Millisecond
		}
		c.run()
		replace := func(version string) {
			for i := range c.nodes {
				c.stop(i)
				c.cfgs[i].Version = version
				c.ready(c.start(i))
			}
		}
		reaches := func(version string, downgrade bool) {
			t.Helper()
			c.eventually("version "+version, func() error {
				for _, n := range c.nodes {
					if st := n.Status(); n.ClusterVersion() != version || st.DowngradeInfo.Enabled != downgrade {
						return fmt.Errorf("version %s, downgrade %v", n.ClusterVersion(), st.DowngradeInfo)
					}
				}
				return nil
			})
		}
		reaches("3.7.0", false)
		replace("3.8.1")
		reaches("3.8.0", false)

		core, logs := observer.New(zapcore.WarnLevel)
		c.stop(0)
		c.cfgs[0].Logger = zap.New(core)
		c.ready(c.start(0))
		i := c.newcomer()
		c.cfgs[i].Version = "3.7.3"
		c.eventually("add", func() error {
			_, _, err := c.nodes[0].MemberAdd(t.Context(), c.cfgs[i].PeerURLs, false)
			return err
		})
		if got := openErr(t, c.cfgs[i]); !strings.Contains(got, "has the older version 3.7") || !strings.Contains(got, "coordd downgrade enable 3.7") {
			t.Error(got)
		}
		if logs.FilterMessageSnippet("a member of another version cannot join").Len() == 0 {
			t.Error("the cluster did not log why a member could not join")
		}
		list, err := c.nodes[0].MemberList(t.Context(), true)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range list {
			if m.Name == "" {
				c.eventually("remove", func() error {
					_, err := c.nodes[0].MemberRemove(t.Context(), m.ID)
					return err
				})
			}
		}
		c.cfgs, c.nodes = c.cfgs[:i], c.nodes[:i]

		c.stop(1)
		c.cfgs[1].Version = "3.7.3"
		if got := openErr(t, c.cfgs[1]); !strings.Contains(got, "has the older version 3.7") || !strings.Contains(got, c.cfgs[1].DataDir) {
			t.Error(got)
		}
		c.cfgs[1].Version = "3.8.1"
		c.ready(c.start(1))
		c.eventually("downgrade", func() error {
			version, err := c.nodes[2].Downgrade(t.Context(), rpcpb.DowngradeRequest_ENABLE, "3.7")
			if err == nil && version != "3.8" && version != "3.7" {
				err = errors.New(version)
			}
			return err
		})
		reaches("3.7.0", true)
		replace("3.7.3")
		reaches("3.7.0", false)
	})
}

// A member that is too old for a new version of the cluster stops, before it applies entries that it
// may not understand. It works again with a newer release.
func TestVersionRaisedTooEarly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2).run()
		c.stop(0)
		c.cfgs[0].Version = "3.8.0"
		c.ready(c.start(0))
		put(t, c.nodes[0], "k", "v")
		_, err := replicatedLog{c.nodes[0]}.Propose(t.Context(), &requestpb.InternalRaftRequest{ClusterVersionSet: &memberpb.ClusterVersionSetRequest{Ver: "3.8.0"}})
		if err != nil && !isTimeout(err) { // if the older member leads, it may end before the other one gets its answer
			t.Fatal(err)
		}
		select {
		case <-c.nodes[1].Done():
		case <-time.After(testWait):
			t.Fatal("the older member runs on")
		}
		if err := c.nodes[1].Close(); err == nil || !strings.Contains(err.Error(), "has the older version 3.7") {
			t.Errorf("ended with %v", err)
		}
		c.nodes[1], c.cfgs[1].PeerListeners = nil, nil
		c.cfgs[1].Version = "3.8.0"
		c.ready(c.start(1))
		if got := get(t, c.nodes[1], "k", false); got != "v" {
			t.Errorf("%q", got)
		}
	})
}
