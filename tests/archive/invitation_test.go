package archive

import (
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/forming/ask"
	"github.com/coordd/coordd/internal/test/must"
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
