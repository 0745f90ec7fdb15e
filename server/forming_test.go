package server

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"golang.org/x/sync/errgroup"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/peer"
	"github.com/coordd/coordd/server/membership"
)

// newForming returns a cluster whose n members find each other.
func newForming(t *testing.T, n int) *cluster {
	t.Helper()
	c := newCluster(t, n)
	var join []string
	for _, cfg := range c.cfgs {
		join = append(join, strings.TrimPrefix(cfg.PeerURLs[0], "http://"))
	}
	for i := range c.cfgs {
		c.cfgs[i].InitialCluster, c.cfgs[i].NewCluster = "", false
		c.cfgs[i].Join, c.cfgs[i].Expect = join, n
	}
	return c
}

// form starts members together, since none of them is open before it has a cluster.
func (c *cluster) form(members ...int) {
	c.t.Helper()
	var all errgroup.Group
	for _, i := range members {
		c.listen(i)
		all.Go(func() (err error) {
			c.nodes[i], err = c.open(i)
			return err
		})
	}
	if err := all.Wait(); err != nil {
		c.t.Fatal(err)
	}
	for _, i := range members {
		c.ready(c.nodes[i])
	}
}

// Members that know only addresses found a cluster. A member that has lost its files takes its old
// place again, whether it is the leader or not. So do members one after another, until all are replaced.
func TestFormAndReplace(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newForming(t, 3)
		c.form(0, 1, 2)
		put(t, c.nodes[0], "k", "v")
		for i := range c.nodes {
			c.stop(i)
			c.wipe(i)
			c.form(i)
			list, err := c.nodes[i].MemberList(t.Context(), true)
			if err != nil || len(list) != 3 {
				t.Fatalf("%v, %v", list, err)
			}
			if got := get(t, c.nodes[i], "k", false); got != "v" {
				t.Fatalf("m%d reads %q", i+1, got)
			}
			c.voters(3)
		}
		for i := range c.nodes { // a restart ignores the settings
			c.stop(i)
			c.cfgs[i].Join = []string{"dns://nowhere:1"}
		}
		c.form(0, 1, 2)
		put(t, c.nodes[0], "k", "w")
	})
}

// Members find each other by a DNS name. At first it does not exist, and then it has only some of the
// addresses.
func TestFormByDNS(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newForming(t, 3)
		const port = "2380"
		ips := []string{"127.0.0.1", "127.0.0.2", "127.0.0.3"}
		for i := range c.cfgs {
			cfg := &c.cfgs[i]
			cfg.PeerListeners = nil
			cfg.PeerURLs = []string{"http://" + net.JoinHostPort(ips[i], port)}
			cfg.Join = []string{"dns://store.test:" + port}
			calls := 0
			cfg.LookupHost = func(_ context.Context, host string) ([]string, error) {
				calls++
				if host != "store.test" || calls < 3 {
					return nil, errors.New("no such host")
				}
				return ips[:min(3, calls-3+i)], nil
			}
		}
		c.form(0, 1, 2)
		put(t, c.nodes[0], "k", "v")
	})
}

// No member without data can take the place of a healthy one, of one that is only down, or of one whose
// address belongs to somebody else.
func TestAdmission(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newForming(t, 3)
		c.form(0, 1, 2)
		put(t, c.nodes[0], "k", "v")
		const other, down, id = 1, 2, 0x12345
		refused := func(id uint64, url, want string) {
			t.Helper()
			testbed.Until(t, "the answer of a leader", func() bool {
				for _, n := range c.nodes {
					if n == nil {
						continue
					}
					_, err := n.Members.changes.Admit(t.Context(), membership.Joiner{ID: id, PeerURLs: []string{url}})
					if errors.Is(err, errs.ErrNotLeader) {
						continue
					}
					if err == nil || !strings.Contains(err.Error(), want) {
						t.Errorf("%s: got %v, want %q", url, err, want)
					}
					return true
				}
				return false
			})
		}
		startup := func(i int, id uint64) *peer.StartupServer {
			c.listen(i)
			l := peer.NewStartupServer(func(context.Context, *peerpb.FoundRequest) (*peerpb.FoundResponse, error) {
				return &peerpb.FoundResponse{Member: &peerpb.FoundingMember{Id: id, PeerUrls: c.cfgs[i].PeerURLs}}, nil
			})
			l.Serve(c.cfgs[i].PeerListeners[0])
			return l
		}
		url := c.cfgs[down].PeerURLs[0]
		refused(id, url, "belongs to cluster")
		refused(c.nodes[other].ID(), url, membership.ErrTaken.Error())
		refused(c.nodes[other].ID()&0xffff, url, membership.ErrTaken.Error())
		refused(0, url, membership.ErrTaken.Error())
		refused(id, "nonsense", "URL")
		c.stop(down)
		refused(id, url, "cannot be reached")
		l := startup(down, id+1)
		refused(id, url, "another member answers")
		if err := l.Close(); err != nil {
			t.Error(err)
		}
		c.cfgs[down].PeerListeners = nil
		if list, err := c.nodes[0].MemberList(t.Context(), true); err != nil || len(list) != 3 || !lists(list, url) {
			t.Errorf("%v, %v", list, err)
		}
		c.ready(c.start(down)) // it was only down
		c.stop(other)
		c.cfgs[other].Join = nil
		c.ready(c.start(other))
		for _, n := range c.nodes {
			if _, err := (peerService{n}).Join(t.Context(), &peerpb.JoinRequest{Id: id, PeerUrls: []string{"http://127.0.0.1:1"}}); err == nil {
				t.Error("admitted a member that cannot be reached")
			} else if n == c.nodes[other] && !strings.Contains(err.Error(), "coordd member add") {
				t.Errorf("started without --join: %v", err)
			}
		}
	})
}

// A member that was added without a vote gets none when it finds its cluster, nor when it has lost its files.
func TestLearnerIsReplacedByLearner(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newForming(t, 1)
		c.form(0)
		i := c.newcomer()
		if _, _, err := c.nodes[0].MemberAdd(t.Context(), c.cfgs[i].PeerURLs, true); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			c.form(i)
			m := c.nodes[0].data.Members().Get(member.ID(c.nodes[i].ID()))
			if m == nil || !m.IsLearner || m.AutoPromote {
				t.Errorf("the new member is %+v", m)
			}
			c.stop(i)
			c.wipe(i)
		}
	})
}

// lists reports whether a member has this peer URL.
func lists(members []*rpcpb.Member, url string) bool {
	return slices.ContainsFunc(members, func(m *rpcpb.Member) bool { return slices.Contains(m.PeerURLs, url) })
}

// A member that waits for others ends when its context does.
func TestFormingEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newForming(t, 3)
		ctx, cancel := context.WithCancel(t.Context())
		asked := make(chan struct{}, 1)
		c.cfgs[0].Join = []string{"dns://store.test:1"}
		c.cfgs[0].LookupHost = func(context.Context, string) ([]string, error) {
			select {
			case asked <- struct{}{}:
			default:
			}
			return nil, errors.New("no such host")
		}
		go func() { // ends with the question
			<-asked
			cancel()
		}()
		if _, err := Open(ctx, c.cfgs[0]); !errors.Is(err, context.Canceled) {
			t.Errorf("got %v", err)
		}
		c.cfgs[0].PeerListeners = nil
	})
}
