package takeover

import (
	"fmt"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/peer"
)

func TestDecide(t *testing.T) {
	list := func(n member.ID) (all []member.Member) {
		for id := member.ID(1); id <= n; id++ {
			all = append(all, member.Member{ID: id, Name: fmt.Sprint("m", id), PeerURLs: []string{fmt.Sprint("u", id)}})
		}
		return all
	}
	of := func(id member.ID) *report {
		return &report{record: record{ID: id, Cluster: testCluster, Stage: fenced}, Last: position{10, 3}, Commit: 9, Members: list(3)}
	}
	runs := func(f *facts) *peerpb.InfoResponse {
		f.answers[1] = answer{url: "u3", peerInfo: &peerpb.InfoResponse{
			ClusterId: testCluster, MemberId: 3, Origin: 7, Leader: 3, Spans: []*peerpb.Span{{First: 10}}, Members: []*rpcpb.Member{{ID: 1}},
		}}
		return f.answers[1].peerInfo
	}
	etcd := answer{url: "u3", err: peer.ErrEtcd}
	// Each case changes what m1 knows. m2 is the report of the second of three members.
	for _, c := range []struct {
		name   string
		change func(f *facts, m2 *report)
		want   action
		reason string
	}{
		{"equal logs", func(*facts, *report) {}, convert, ""},
		{"higher term", func(_ *facts, m2 *report) { m2.Last, m2.Progress = position{9, 4}, "converts" }, wait, "m2, which converts"},
		{"added voter", func(_ *facts, m2 *report) { m2.Last.Index, m2.Members = 11, list(4) }, wait, "m4 at u4 does not answer"},
		{"removed voter", func(_ *facts, m2 *report) { m2.Last.Index, m2.Members = 9, list(4) }, convert, ""},
		{"own removal in the newest log", func(f *facts, _ *report) { f.self.Members = list(3)[1:] }, convert, ""},
		{"own removal in another log", func(_ *facts, m2 *report) { m2.Last.Index, m2.Members = 11, list(3)[1:] }, wait, "no vote"},
		{"empty log", func(f *facts, _ *report) { f.self.Members, f.answers = nil, nil }, wait, "until a voter answers"},
		{"etcd", func(f *facts, _ *report) { f.answers[1] = etcd }, wait, "m3 at u3 still runs etcd"},
		{"lost by id", func(f *facts, m2 *report) { f.answers[1], m2.Without = etcd, []string{"3"} }, convert, ""},
		{"misspelt", func(f *facts, _ *report) { f.answers[1], f.self.Without = etcd, []string{"n3"} }, wait, `"n3" in --takeover-without is not a member`},
		{"majority lost", func(f *facts, _ *report) { f.self.Without = []string{"m2", "m3"} }, wait, "needs 2 voters"},
		{"two snapshots", func(f *facts, m2 *report) { f.self.Last.Term, m2.Last.Term, m2.Revision = 1, 1, 5 }, wait, "different snapshots"},
		{"bound to an older log", func(_ *facts, m2 *report) {
			m2.Stage, m2.Choice = bound, &choice{Last: position{9, 3}, Parties: list(3)}
		}, convert, ""},
		{"bound to a log that a third has passed", func(f *facts, m2 *report) {
			m2.Stage, m2.Choice = bound, &choice{Last: m2.Last, Parties: list(3)}
			f.answers[1].report.Last.Term++
		}, wait, "it waits for m3"},
		{"bound to different choices", func(f *facts, _ *report) {
			for i, r := range []*report{f.self, f.answers[1].report} {
				r.Stage, r.Choice = bound, &choice{Origin: uint64(i + 1), Last: r.Last, Parties: list(3)}
			}
		}, wait, "m3 is bound to another attempt"},
		{"committed beyond the newest log", func(_ *facts, m2 *report) { m2.Last, m2.Commit = position{21, 2}, 21 }, wait, "different histories"},
		{"other entries in one term", func(f *facts, m2 *report) {
			f.self.Spans, m2.Spans = []*peerpb.Span{{Term: 3, Sample: 5, Sum: 1}}, []*peerpb.Span{{Term: 3, Sample: 5, Sum: 2}}
		}, wait, "different histories"},
		{"one restored", func(_ *facts, m2 *report) { m2.Last, m2.Commit, m2.Revision = position{3, 1}, 3, 2 }, wait, "different histories"},
		{"restored beside a long log", func(f *facts, m2 *report) {
			f.self.Revision, m2.Last, m2.Commit, m2.Spans = 500, position{900, 8}, 900, []*peerpb.Span{{Term: 8, First: 800, Last: 900}}
		}, wait, "different histories"},
		{"survivor beside a longer log", func(f *facts, m2 *report) {
			f.self.Members, f.self.Commit, m2.Last.Index, m2.Commit = list(1), 10, 30, 30
		}, wait, "different histories"},
		{"survivor asks first", func(f *facts, _ *report) { f.self.Members, f.answers = list(1), []answer{{err: errNotAsked}} }, wait, "it asks"},
		{"survivor comes late", func(f *facts, _ *report) { runs(f); f.self.Members = list(1) }, wait, "only copy"},
		{"other cluster", func(f *facts, _ *report) { runs(f).ClusterId++ }, wait, "of cluster c2"},
		{"empty directory", func(f *facts, _ *report) { c := runs(f); c.Blank, c.Leader = true, 0 }, wait, "without etcd's data"},
		{"latecomer", func(f *facts, _ *report) { runs(f) }, follow, ""},
		{"no leader", func(f *facts, _ *report) { runs(f).Leader = 0 }, wait, "no leader"},
		{"old copy", func(f *facts, _ *report) { runs(f).Members[0].Name = "m1" }, wait, "old copy"},
		{"more entries", func(f *facts, _ *report) { runs(f).Spans[0].First = 9 }, wait, "only copy"},
		{"higher revision", func(f *facts, _ *report) { f.self.Revision = runs(f).Revision + 1 }, wait, "only copy"},
		{"removed", func(f *facts, _ *report) { runs(f).Removed = []uint64{1} }, refuse, "was removed"},
		{"forced", func(f *facts, _ *report) { f.alone, f.answers = true, nil }, convert, ""},
		{"forced beside etcd", func(f *facts, _ *report) { f.alone, f.answers = true, []answer{etcd} }, refuse, "another member runs at u3"},
		{"forced beside coordd", func(f *facts, _ *report) { runs(f); f.alone, f.answers = true, f.answers[1:] }, refuse, "another member runs at u3"},
	} {
		f := facts{self: of(1), answers: []answer{{url: "u2", report: of(2)}, {url: "u3", report: of(3)}}}
		c.change(&f, f.answers[0].report)
		if got := decide(f); got.action != c.want || !strings.Contains(got.reason, c.reason) {
			t.Errorf("%s: step %d %q, want %d %q", c.name, got.action, got.reason, c.want, c.reason)
		}
	}
}
