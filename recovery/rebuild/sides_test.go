package rebuild

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/internal/test/must"
)

var (
	realContents  = &peerpb.Contents{Keys: 50, FirstWriteMs: 1000, LastWriteMs: 2000}
	wipedContents = &peerpb.Contents{Keys: 1, FirstWriteMs: 3000, LastWriteMs: 3000}
)

// anew returns a serving member of a cluster with the old id and another origin.
func anew(contents *peerpb.Contents) peer {
	p := survivor(2, 5, true)
	p.peerInfo.Origin = newOrigin
	p.peerInfo.Contents = contents
	p.peerInfo.Process = 1
	p.peerInfo.Served = true
	return p
}

// refusalsBeside returns each refusal that the data of own get because of another cluster.
func refusalsBeside(own *Source, other peer) map[string]error {
	all := map[string]error{}
	_, all["rebuild beside it"] = (&facts{own: own, sources: []*Source{own}, peers: []peer{other}}).decide()
	_, all["rejoin"] = admit(own, nil, []peer{other}, false)
	own.record.Competitor = other.peerInfo
	_, all["rebuild in quarantine"] = (&facts{own: own, sources: []*Source{own}}).decide()
	return all
}

// Nothing proves which of two unrelated clusters is the real one, so their keys and times do not change the advice.
func TestNoAdvicePrefersAnUnrelatedCluster(t *testing.T) {
	refusals := func(ours, theirs *peerpb.Contents) map[string]error {
		return refusalsBeside(dir(1, "11", func(s *Source) { s.contents = ours }), anew(theirs))
	}
	withoutSides := regexp.MustCompile(`(?m)^  (these data|that cluster):.*$`)
	reversed := refusals(wipedContents, realContents)
	for name, err := range refusals(realContents, wipedContents) {
		text := fmt.Sprint(err)
		if !strings.Contains(text, "these data:   50 keys") || !strings.Contains(text, "that cluster: 1 key") {
			t.Errorf("%s does not show both sides: %s", name, text)
		}
		if other := fmt.Sprint(reversed[name]); withoutSides.ReplaceAllString(text, "") != withoutSides.ReplaceAllString(other, "") {
			t.Errorf("%s takes a side:\n%s\n%s", name, text, other)
		}
	}
}

func TestOnlyForceGivesUpTheWritesOfASurvivor(t *testing.T) {
	own := dir(1, "11", func(s *Source) { s.contents = realContents })
	wiped := []peer{anew(wipedContents)}
	if _, err := admit(own, nil, wiped, false); ruleOf(err) != ruleUnrelated {
		t.Errorf("without --force: got %v", err)
	}
	if a, err := admit(own, nil, wiped, true); err != nil || a.loss == "" {
		t.Errorf("with --force: got the loss %q, %v", a.loss, err)
	}
}

func TestUnknownContentsLeaveTheChoiceOpen(t *testing.T) {
	own := dir(1, "11", func(s *Source) { s.contents = realContents })
	all := refusalsBeside(own, anew(nil))
	for _, name := range []string{"rejoin", "rebuild in quarantine"} {
		if text := fmt.Sprint(all[name]); !strings.Contains(text, "compare both") || !strings.Contains(text, "50 keys") {
			t.Errorf("%s: %s", name, text)
		}
	}
}

func TestSurvivorsOfTwoClustersAreNotOrdered(t *testing.T) {
	old := survivor(3, 2, false)
	old.url = "http://old"
	old.peerInfo.Contents = realContents
	wiped := anew(wipedContents)
	wiped.serves = false
	own := &Source{Empty: true}
	_, err := (&facts{own: own, sources: []*Source{own}, peers: []peer{old, wiped}}).decide()
	if text := fmt.Sprint(err); !strings.Contains(text, "50 keys") || !strings.Contains(text, "1 key") {
		t.Errorf("got %s", text)
	}
}

// stamped returns an entry with a request at a time, and an empty one.
func stamped(index uint64, unixMs int64, r *requestpb.InternalRaftRequest) []*raftpb.Entry {
	entries := []*raftpb.Entry{
		{Index: new(index), Term: new(uint64(1)), Data: must.Value(r.MarshalVT())},
		{Index: new(index + 1), Term: new(uint64(1))},
	}
	new(apply.Stamper).Stamp(1, entries, time.UnixMilli(unixMs))
	return entries
}

func TestOnlyWritesAfterTheRebuildNeedForce(t *testing.T) {
	const rebuilt = 5000
	put := &requestpb.InternalRaftRequest{Put: &rpcpb.PutRequest{Key: []byte("k")}}
	expiry := &requestpb.InternalRaftRequest{
		Header:      &requestpb.RequestHeader{LeaseTerm: 1},
		LeaseRevoke: &rpcpb.LeaseRevokeRequest{ID: 1},
	}
	for name, c := range map[string]struct {
		last   *requestpb.InternalRaftRequest
		unixMs int64
		rule   Rule
	}{
		"write before": {put, rebuilt - 1, ""},
		"write after":  {put, rebuilt + 1, ruleLostWrites},
		"expiry after": {expiry, rebuilt + 1, ""},
	} {
		for way, cluster := range map[string]peer{
			"earlier state": successor(oldOrigin, &coorddpb.Rebuild{Index: 1, Term: 1, Earlier: true, UnixMs: rebuilt}),
			"other cluster": successor(newOrigin, &coorddpb.Rebuild{GivenUp: []uint64{oldOrigin}, UnixMs: rebuilt}),
		} {
			own := dir(1, "11111")
			own.log = slices.Concat(own.log[:1], stamped(2, 1000, put), stamped(4, c.unixMs, c.last))
			a, err := admit(own, nil, []peer{cluster}, false)
			if ruleOf(err) != c.rule || a.loss == "" {
				t.Errorf("%s, %s: got %q, %v", name, way, a.loss, err)
			}
		}
	}
}

func TestAdmitComparesKeptFiles(t *testing.T) {
	undone := []peer{successor(oldOrigin, &coorddpb.Rebuild{Index: 2, Term: 1, GivenUp: []uint64{newOrigin}})}
	stranger := func(s *Source) { s.Origin, s.cluster = 5, 5 }
	for name, c := range map[string]struct {
		kept *Source
		rule Rule
	}{
		"equal":           {dir(2, "11"), ""},
		"behind":          {dir(2, "1"), ""},
		"ahead":           {dir(2, "111"), ruleLostWrites},
		"another cluster": {dir(2, "111", stranger), ""},
	} {
		_, err := admit(dir(1, "1", foreign), []*Source{c.kept}, undone, false)
		if ruleOf(err) != c.rule || err != nil && !strings.Contains(err.Error(), "coordd rebuild --use m2") {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// The operator has begun again on a machine with newer data, and returns to the one that was rebuilt first.
func TestUnusedRebuildJoinsItsSibling(t *testing.T) {
	second := []peer{successor(oldOrigin, &coorddpb.Rebuild{Index: 5, Term: 2})}
	for name, c := range map[string]struct {
		index, term uint64
		written     bool
		rule        Rule
	}{
		"from older data":   {4, 2, false, ""},
		"has taken a write": {4, 2, true, ruleUnrelated},
		"from newer data":   {6, 2, false, ruleUnrelated},
		"from an old term":  {6, 1, false, ""},
		"from a later term": {4, 3, false, ruleUnrelated},
	} {
		own := dir(1, "111", foreign)
		own.record.Predecessor = &peerpb.Predecessor{Origin: oldOrigin, Rebuild: &coorddpb.Rebuild{Index: c.index, Term: c.term}}
		own.log[1].Data = nil
		if !c.written {
			own.log[2].Data = nil
		}
		_, err := admit(own, nil, second, false)
		if ruleOf(err) != c.rule || c.written && strings.Contains(err.Error(), adviseReplacing) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
