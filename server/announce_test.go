package server

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/internal/test/must"
)

// hasData checks that member i has the key k.
func (c *cluster) hasData(i int) {
	c.t.Helper()
	request := &rpcpb.RangeRequest{Key: []byte("k"), Serializable: true}
	r, err := c.nodes[i].Range(auth.AsMember(c.t.Context()), request, func([]byte) error { return nil })
	if err != nil || r.Count != 1 {
		c.t.Errorf("member %d has %v, %v", i, r, err)
	}
}

// With authentication and without certificates, a new member waits until an operator has announced it. Later it
// rejoins in the same role without an operator.
func TestJoinNeedsAnnouncement(t *testing.T) {
	t.Parallel()
	for _, role := range []string{"voter", "learner", "replica"} {
		virtually(t, role, func(t *testing.T) {
			c := newForming(t, 1)
			c.form(0)
			leader := c.nodes[0]
			c.raised(leader)
			put(t, leader, "k", "v")
			enableAnn(t, leader)
			i := c.newcomer()
			cfg := &c.cfgs[i]
			cfg.Expect = 0
			cfg.Replica = role == "replica"
			var reason string
			cfg.OnWait = func(why string) { reason = why }
			var opening errgroup.Group
			opening.Go(func() (err error) {
				c.nodes[i], err = c.open(i)
				return err
			})
			time.Sleep(10 * time.Second)
			synctest.Wait()
			command := "coordd member add new --peer-urls " + cfg.PeerURLs[0]
			if !strings.Contains(reason, command) || strings.Contains(reason, "--replica") != cfg.Replica || len(c.roles(0)) != 1 {
				t.Fatalf("the members are %v, and the new one waits because %s", c.roles(0), reason)
			}

			var err error
			if cfg.Replica {
				_, _, err = leader.MemberAddReplica(t.Context(), cfg.PeerURLs)
			} else {
				_, _, err = leader.MemberAdd(t.Context(), cfg.PeerURLs, role == "learner")
			}
			must.OK(t, errors.Join(err, opening.Wait()))
			hasRole := func() {
				t.Helper()
				c.ready(c.nodes[i])
				time.Sleep(10 * time.Second)
				n := c.nodes[i]
				if n.IsLearner() != (role != "voter") || n.IsReplica() != (role == "replica") || len(c.roles(0)) != 2 {
					t.Fatalf("the members are %v", c.roles(0))
				}
				c.hasData(i)
			}
			hasRole()
			if role == "voter" {
				return // one voter of two is no quorum
			}
			c.stop(i)
			c.wipe(i)
			c.form(i)
			hasRole()
		})
	}
}

// Authentication does not keep a voter from rejoining at its address.
func TestVoterRejoinsWithAuthentication(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newForming(t, 3)
		c.form(0, 1, 2)
		put(t, c.nodes[0], "k", "v")
		enableAnn(t, c.nodes[0])
		for i, harm := range map[int]func(int){1: c.wipe, 2: c.harmData} {
			c.retire(i)
			harm(i)
			c.form(i)
			c.voter(i)
			c.voters(3)
			c.hasData(i)
		}
	})
}

// A member's certificate replaces the announcement.
func TestCertifiedMemberNeedsNoAnnouncement(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newForming(t, 1)
		i := c.newcomer()
		c.cfgs[i].Expect = 0
		c.secure()
		c.form(0)
		put(t, c.nodes[0], "k", "v")
		enableAnn(t, c.nodes[0])
		c.form(i)
		c.hasData(i)
	})
}
