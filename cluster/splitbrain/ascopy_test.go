package splitbrain

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/vfs"
)

func membersOf(c *peerInfo) (all []*member.Member) {
	for _, m := range c.GetMembers() {
		all = append(all, &member.Member{ID: member.ID(m.ID), PeerURLs: m.PeerURLs})
	}
	return all
}

// copiedTo is like clusterAt for a copy of source, which takes the place of a cluster unless replaced is nil.
func copiedTo(t *testing.T, source, replaced *peerInfo, origin uint64, machines ...uint64) *peerInfo {
	c, dir := clusterAt(origin, machines...), t.TempDir()
	must.OK(t, PlanCopy(vfs.OS(), dir, membersOf(replaced), nil))
	// An interrupted start begins again.
	for range 2 {
		must.OK(t, Begin(vfs.OS(), dir, source.Origin, membersOf(source), c.PeerUrls, false))
	}
	c.Predecessor = must.Get(Recall(vfs.OS(), dir))(t).Predecessor
	return c
}

func conflicts(self, other *peerInfo) bool {
	a := answer{URL: other.PeerUrls[0], Known: true, Joined: true, Confirmed: true, Info: other}
	return facts{self: self}.claimsOurPlace(a, sideID{Cluster: other.ClusterId, Origin: other.Origin})
}

func TestCopyConflictsOnlyWithWhatItReplaces(t *testing.T) {
	first := clusterAt(1, 1, 2, 3)
	rebuilt := restoredAt(first, 2, 1, 2, 4)
	staging := clusterAt(5, 5, 6)
	earlier := copiedTo(t, first, nil, 6, 5, 6)
	continued := restoredAt(earlier, 7, 5)
	continued.Predecessor.CopyOf = earlier.Predecessor.CopyOf
	for name, x := range map[string]struct {
		self, other *peerInfo
		want        bool
	}{
		"on a retired machine":                {rebuilt, copiedTo(t, first, nil, 3, 3), false},
		"with the address and name of member": {first, copiedTo(t, first, nil, 3, 3), false},
		"the copy meets its source":           {copiedTo(t, first, nil, 3, 3), first, false},
		"two copies on retired machines":      {copiedTo(t, first, nil, 3, 3), copiedTo(t, first, nil, 4, 2), false},
		"copy of a copy":                      {earlier, copiedTo(t, earlier, nil, 7, 6), false},
		"two successors of a copy":            {continued, restoredAt(earlier, 8, 6), true},
		"production restored from the copy":   {restoredAt(earlier, 8, 1, 2, 3), continued, false},
		"old disks of staging":                {staging, copiedTo(t, first, staging, 3, 6), true},
		"old disks of the earlier copy":       {earlier, copiedTo(t, rebuilt, nil, 3, 6), true},
	} {
		if got := conflicts(x.self, x.other); got != x.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestCopyAsksNoAddressOfItsSource(t *testing.T) {
	self := copiedTo(t, clusterAt(1, 1, 2, 3, 4), nil, 3, 3, 4)
	det := new(Detector)
	det.callers.add(urlOf(2), false, true)
	var asked []string
	for _, q := range det.questions(self, []Address{{URL: urlOf(1)}, {URL: urlOf(5)}}) {
		asked = append(asked, q.URL)
	}
	if slices.Sort(asked); !slices.Equal(asked, []string{urlOf(4), urlOf(5)}) {
		t.Errorf("the copy asks at %q", asked)
	}
}

func TestJoinerRemembersOnlyACopy(t *testing.T) {
	dir := t.TempDir()
	ofCopy := copiedTo(t, clusterAt(1, 1, 2, 3), nil, 3, 3).Predecessor
	// Each step follows an interrupted start with the step before.
	for _, p := range []*peerpb.Predecessor{ofCopy, {Origin: 1}, ofCopy, nil} {
		must.OK(t, PlanJoin(vfs.OS(), dir, p))
		must.OK(t, Begin(vfs.OS(), dir, 0, nil, []string{urlOf(2), urlOf(3)}, false))
		got := must.Get(Recall(vfs.OS(), dir))(t).Predecessor
		if p == ofCopy && !proto.Equal(got, p) || p != ofCopy && got != nil {
			t.Errorf("for the predecessor %v, the record has %v", p, got)
		}
	}
}

func TestForcedCopyRemainsOne(t *testing.T) {
	dir, source := t.TempDir(), &peerpb.CopySource{Origin: 1}
	ran := record{Predecessor: &peerpb.Predecessor{CopyOf: source}, Self: Identity{Member: 9, Origin: 3}}
	for origin, want := range map[uint64]bool{3: true, 4: false} {
		must.OK(t, store(vfs.OS(), dir, ran))
		must.OK(t, Begin(vfs.OS(), dir, origin, membersOf(clusterAt(origin, 1, 2)), nil, true))
		if got := must.Get(Recall(vfs.OS(), dir))(t).Lineage(); got.IsCopy != want || got.Predecessor != origin {
			t.Errorf("with the data of origin %d: %+v", origin, got)
		}
	}
}
