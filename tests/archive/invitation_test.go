package archive

import (
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/forming/ask"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testlong"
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
func TestRebuildInvitesMissingVoters(t *testing.T) {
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
	// This answer keeps waiting members from bootstrapping before their invitations arrive.
	if got := servedURLs(t, added); !slices.Equal(got, urls) {
		t.Errorf("the rebuilt member claims %q, want %q", got, urls)
	}
	// No address in its --join answers, so only an invitation can lead this member to the cluster.
	first[0].Restart(t)
	c.Start(t)
	wantEverywhere(t, c, "real")
}

// The cluster was rebuilt on a read replica, and the voter in its --join has returned. That voter then leaves, and
// another cluster gets the addresses of the two that have not returned.
func TestRestartedReplicasInviteNoStrangers(t *testing.T) {
	testlong.Skip(t)
	t.Parallel()
	for _, host := range []string{"127.0.0.1", "localhost"} {
		t.Run(host, func(t *testing.T) { restartReplicasBesideStrangers(t, host) })
	}
}

// restartReplicasBesideStrangers runs that case. host is the name by which the replicas know the returning voter.
func restartReplicasBesideStrangers(t *testing.T, host string) {
	t.Parallel()
	c := joined(t)
	c.Start(t)
	c.AwaitLevel(t)
	voter, strangers := c.Members[0], &cluster.Cluster{Members: slices.Clone(c.Members[1:])}
	join := strings.Replace(voter.PeerURL, "127.0.0.1", host, 1)
	rebuilt := cluster.NewMember(t, "r1", "--replica", "--join", join)
	replica := cluster.NewMember(t, "r2", "--replica", "--join", join)
	c.Members = append(c.Members, rebuilt, replica)
	c.Start(t)
	put(t, c.Native(t, 0), "k", "real")
	wantEverywhere(t, c, "real")
	c.Kill()
	wipe(t, c.Members[:3]...)
	prints(t, "read replica", rebuildOn(rebuilt)...)
	rebuilt.Restart(t)
	voter.Restart(t)
	prints(t, "is ready to join", rejoinOn(replica, "--endpoints", rebuilt.ClientURL)...)
	replica.Restart(t)
	awaitLog(t, "no longer invites the former voters", rebuilt)
	awaitOutput(t, "romoted", "member", "promote", replica.Name, "--endpoints", rebuilt.ClientURL)
	awaitOutput(t, "emoved", "member", "remove", voter.Name, "--endpoints", rebuilt.ClientURL)
	c.Kill()

	for _, m := range strangers.Members {
		m.Use(cluster.Program(t), "--join", strangers.Members[0].PeerURL+","+strangers.Members[1].PeerURL, "--expect", "2")
	}
	must.OK(t, strangers.Members[0].Start())
	awaitLog(t, "1 of 2 members are here", strangers.Members[0])
	own := &cluster.Cluster{Members: []*cluster.Member{rebuilt, replica}}
	own.Start(t)
	put(t, own.Native(t), "other", "write")
	strangers.Members[1].Restart(t)
	if got, _ := value(t, strangers.Native(t), "k"); got != "" {
		t.Errorf("the other cluster has the value %q", got)
	}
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

// wantInvitations starts r1 with its usual settings, and expects that the wiped voters join it.
func wantInvitations(t *testing.T, c *cluster.Cluster, r1 *cluster.Member) {
	t.Helper()
	r1.Use(cluster.Program(t), "--replica", "--join", c.Members[0].PeerURL)
	r1.Restart(t)
	c.Start(t)
	wantEverywhere(t, c, "real")
}

// After a rebuild on a read replica, that member runs with other settings before the wiped voters start.
func TestInvitationsOutlastOtherSettings(t *testing.T) {
	testlong.Skip(t)
	t.Parallel()
	c, voters, r1 := stoppedWithReplica(t)
	wipe(t, voters...)
	prints(t, "Rebuilt", rebuildOn(r1)...)
	r2 := cluster.NewMember(t, "r2", "--replica", "--join", r1.PeerURL)
	// A look-up rejects this name without asking a server.
	const unresolvable = "dns://no..name:2380"
	for _, flags := range [][]string{{"--replica", "--join", r2.PeerURL + "," + unresolvable}, nil} {
		r1.Use(cluster.Program(t), flags...)
		r1.Restart(t)
		r2.Restart(t)
		r2.Stop()
		r1.Stop()
	}
	wantInvitations(t, c, r1)
}

// --force-new-cluster keeps the cluster's id, with which an old voter answers until it is quarantined.
func TestInvitationsOutlastAnOldVoter(t *testing.T) {
	testlong.Skip(t)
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
	wantInvitations(t, c, r1)
}
