package archive

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/cluster/ask"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

// servedURLs returns the addresses that a member claims for its cluster when a member without data asks it.
func servedURLs(t *testing.T, m *cluster.Member) []string {
	t.Helper()
	answer, err := new(ask.Port).Found(limited(t), ask.Address{URL: m.PeerURL}, &peerpb.FoundRequest{})
	must.OK(t, err)
	return slices.Sorted(slices.Values(answer.ServedUrls))
}

// The cluster has grown to four voters, and the first three still list only each other in --join. They lose their
// disks, and the fourth one is rebuilt.
func TestRebuildCallsMissingVoters(t *testing.T) {
	t.Parallel()
	c := joined(t)
	c.Start(t)
	first := slices.Clone(c.Members)
	added := cluster.NewMember(t, "m4")
	c.Members = append(c.Members, added)
	var urls []string
	for _, m := range c.Members {
		urls = append(urls, m.PeerURL)
	}
	slices.Sort(urls)
	added.Use(cluster.Program(t), "--join", strings.Join(urls, ","), "--expect", "3")
	added.Restart(t)
	awaitOutput(t, "4 of 4", "status", "--endpoints", added.ClientURL)
	put(t, c.Native(t, 3), "k", "real")
	added.Stop()
	wipe(t, first...)

	// A copy of the directory at another address lists the same voters as missing, but must leave them alone.
	staging := cluster.NewMember(t, "staging")
	prints(t, "Rebuilt", rebuildOn(staging, "--from", added.Dir, "--use", added.Dir)...)
	staging.Restart(t)
	put(t, (&cluster.Cluster{Members: []*cluster.Member{staging}}).Native(t), "k", "copy")
	if r := reportedRebuild(t, staging); len(r.GetMissing()) != len(urls) {
		t.Fatalf("the copy reports %v", r)
	}
	if got := servedURLs(t, staging); !slices.Equal(got, []string{staging.PeerURL}) {
		t.Errorf("the copy claims %q", got)
	}

	prints(t, "Rebuilt", rebuildOn(added)...)
	added.Restart(t)
	put(t, c.Native(t, 3), "other", "write")
	// This answer keeps waiting members from bootstrapping before they are called.
	if got := servedURLs(t, added); !slices.Equal(got, urls) {
		t.Errorf("the rebuilt member claims %q, want %q", got, urls)
	}
	wantCalls(t, c, added, first)
}

// wantCalls starts the wiped voters, whose settings lack the rebuilt member. They must neither bootstrap nor join
// before an operator has run the command that they name.
func wantCalls(t *testing.T, c *cluster.Cluster, rebuilt *cluster.Member, voters []*cluster.Member) {
	t.Helper()
	startAll(t, voters...)
	for _, m := range voters {
		awaitLog(t, "coordd rejoin --endpoints "+rebuilt.ClientURL, m)
	}
	if got := run(t, nil, "member", "list", "--endpoints", rebuilt.ClientURL); strings.Contains(got, voters[0].PeerURL) {
		t.Fatalf("a voter has joined by itself:\n%s", got)
	}
	for _, m := range voters {
		m.Stop()
	}
	for _, m := range voters {
		prints(t, "is ready to join", rejoinOn(m, "--endpoints", rebuilt.ClientURL)...)
	}
	c.Start(t)
	wantEverywhere(t, c, "real")
}

// stoppedWithReplica returns three voters and the read replica r1, whose --join has the first voter. All have the value
// "real", and have been killed.
func stoppedWithReplica(t *testing.T) (c *cluster.Cluster, voters []*cluster.Member, r1 *cluster.Member) {
	t.Helper()
	c = joined(t)
	c.Start(t)
	c.AwaitLevel(t)
	voters = slices.Clone(c.Members)
	r1 = cluster.NewMember(t, "r1")
	r1.Use(cluster.Program(t), "--replica", "--join", voters[0].PeerURL)
	c.Members = append(c.Members, r1)
	c.Start(t)
	put(t, c.Native(t, 0), "k", "real")
	wantEverywhere(t, c, "real")
	c.Kill()
	return c, voters, r1
}

// The cluster was rebuilt on a read replica, and another cluster gets the addresses of the old voters.
func TestStrangersAtFormerAddresses(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	_, voters, r1 := stoppedWithReplica(t)
	wipe(t, voters...)
	prints(t, "Rebuilt", rebuildOn(r1)...)
	r1.Restart(t)
	startAll(t, voters...)
	for _, m := range voters {
		awaitLog(t, "coordd member remove --missing", m)
	}
	prints(t, "waits for no more voters", "member", "remove", "--missing", "--endpoints", r1.ClientURL)
	r1.Stop()
	r1.Restart(t)
	strangers := &cluster.Cluster{Members: voters}
	strangers.Kill()
	strangers.Start(t)
	if got, _ := value(t, strangers.Native(t), "k"); got != "" {
		t.Errorf("the other cluster has the value %q", got)
	}
}

func enableAuthAt(t *testing.T, m *cluster.Member) {
	t.Helper()
	run(t, nil, "user", "add", "root:pw", "--endpoints", m.ClientURL)
	run(t, nil, "auth", "enable", "--endpoints", m.ClientURL)
}

// awaitVoters waits until a member lists a number of voters.
func awaitVoters(t *testing.T, m *cluster.Member, want int) {
	t.Helper()
	cluster.Eventually(t, waitTimeout, func() error {
		info := must.Get(new(ask.Port).Info(limited(t), ask.Address{URL: m.PeerURL}, &peerpb.InfoRequest{}))(t)
		if got := len(slices.DeleteFunc(info.Members, (*rpcpb.Member).GetIsLearner)); got != want {
			return fmt.Errorf("the cluster has %d voters, want %d", got, want)
		}
		return nil
	})
}

// rebuildWithAuth enables authentication, and rebuilds a running cluster on one member. The other members then join one
// after another. They have no certificates, so only an unfinished rebuild admits them.
func rebuildWithAuth(t *testing.T, rebuilt *cluster.Member, others []*cluster.Member) {
	t.Helper()
	enableAuthAt(t, rebuilt)
	rebuilt.Stop()
	wipe(t, others...)
	prints(t, "Rebuilt", rebuildOn(rebuilt)...)
	rebuilt.Restart(t)
	for i, m := range others {
		if r := reportedRebuild(t, rebuilt); !r.GetUnfinished() {
			t.Fatalf("the rebuild is finished without %s: %v", m.Name, r)
		}
		prints(t, "is ready to join", rejoinOn(m, "--endpoints", rebuilt.ClientURL, "--user", "root:pw")...)
		m.Restart(t)
		awaitVoters(t, rebuilt, i+2)
	}
	if r := reportedRebuild(t, rebuilt); r.GetUnfinished() {
		t.Errorf("the rebuild still waits: %v", r)
	}
}

func TestAllVotersJoinARebuiltReplica(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	c, voters, r1 := stoppedWithReplica(t)
	c.Start(t)
	rebuildWithAuth(t, r1, voters)
}

// All members keep the --join and --expect of the first start.
func TestRebuildIgnoresOutdatedExpect(t *testing.T) {
	testenv.SkipLong(t)
	t.Run("grown", func(t *testing.T) {
		t.Parallel()
		c := joined(t, "--bcrypt-cost", "4")
		c.Start(t)
		c.AwaitLevel(t)
		first, added := c.Members[0], cluster.NewMember(t, "m4", "--join", c.Members[0].PeerURL)
		added.Restart(t)
		awaitVoters(t, first, 4)
		put(t, c.Native(t, 0), "k", "v")
		rebuildWithAuth(t, first, append(c.Members[1:], added))
	})
	t.Run("shrunk", func(t *testing.T) {
		t.Parallel()
		c := joined(t, "--bcrypt-cost", "4")
		c.Start(t)
		c.AwaitLevel(t)
		first, removed := c.Members[0], c.Members[2]
		awaitOutput(t, "emoved", "member", "remove", removed.Name, "--endpoints", first.ClientURL)
		removed.Kill()
		put(t, c.Native(t, 0), "k", "v")
		rebuildWithAuth(t, first, c.Members[1:2])
	})
}

// With authentication and without certificates, a read replica is announced and joins during a rebuild. That removes
// the announced id, which must not count as a voter that has joined.
func TestOnlyVotersFinishARebuild(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	c := joined(t, "--bcrypt-cost", "4")
	c.Start(t)
	c.AwaitLevel(t)
	m1, m2, m3 := c.Members[0], c.Members[1], c.Members[2]
	asRoot := func(args ...string) []string { return append(args, "--endpoints", m1.ClientURL, "--user", "root:pw") }
	put(t, c.Native(t, 0), "k", "v")
	enableAuthAt(t, m1)
	c.Kill()
	wipe(t, m2, m3)
	prints(t, "Rebuilt", rebuildOn(m1)...)
	m1.Restart(t)
	m2.Restart(t)
	replica := cluster.NewMember(t, "r1", "--replica", "--join", m1.PeerURL)
	awaitOutput(t, "added", asRoot("member", "add", "r1", "--replica", "--peer-urls", replica.PeerURL)...)
	replica.Restart(t)
	awaitVoters(t, m1, 2)
	if r := reportedRebuild(t, m1); !r.GetUnfinished() {
		t.Fatalf("with two of three voters, the rebuild is finished: %v", r)
	}
	m3.Restart(t)
	awaitVoters(t, m1, 3)

	// The rebuild stays finished when the cluster shrinks.
	awaitOutput(t, "emoved", asRoot("member", "remove", m3.Name)...)
	if r := reportedRebuild(t, m1); r.GetUnfinished() {
		t.Errorf("the rebuild is unfinished again: %v", r)
	}
}

// --force-new-cluster keeps the cluster's id, with which an old voter answers until it is quarantined.
func TestCallsOutlastAnOldVoter(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	c, voters, r1 := stoppedWithReplica(t)
	r1.Use(cluster.Program(t), "--force-new-cluster", "--join", voters[0].PeerURL)
	r1.Restart(t)
	// The old voter waits for the answer of this one before it decides.
	silent := must.Get(net.Listen("tcp", strings.TrimPrefix(voters[1].PeerURL, "http://")))(t)
	defer silent.Close()
	must.OK(t, voters[0].Start())
	awaitLog(t, "this member stands aside", voters[0])
	must.OK(t, silent.Close())
	voters[0].Stop()
	r1.Stop()
	wipe(t, voters...)
	r1.Use(cluster.Program(t), "--replica", "--join", voters[0].PeerURL)
	r1.Restart(t)
	wantCalls(t, c, r1, voters)
}
