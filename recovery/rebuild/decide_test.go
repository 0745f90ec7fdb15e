package rebuild

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/cluster/ask"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/member"
)

const oldOrigin, newOrigin = 7, 8

// dir returns the directory of one of three voters. Each digit of terms is the term of a committed write.
func dir(id member.ID, terms string, changes ...func(*Source)) *Source {
	s := &Source{Kind: Directory, Path: fmt.Sprint("m", uint64(id)), Origin: oldOrigin}
	s.id, s.cluster = id, oldOrigin
	s.members = []*member.Member{{ID: 1}, {ID: 2}, {ID: 3}}
	write := must.Value((&requestpb.InternalRaftRequest{Put: &rpcpb.PutRequest{Key: []byte("k")}}).MarshalVT())
	for _, digit := range terms {
		s.Index++
		s.Term = uint64(digit - '0')
		s.log = append(s.log, &raftpb.Entry{Index: new(s.Index), Term: new(s.Term), Data: write})
	}
	s.committed = s.Index
	s.Empty = terms == ""
	for _, change := range changes {
		change(s)
	}
	return s
}

// backup returns an archive or a snapshot.
func backup(kind Kind, terms string, changes ...func(*Source)) *Source {
	s := dir(0, terms, changes...)
	s.Kind, s.Path = kind, string(kind)
	s.end = archive.PositionOf(s.Origin, s.entry(s.Index))
	s.cluster, s.log = 0, nil
	return s
}

func alarmed(s *Source)     { s.alarms = map[member.ID]uint64{0: 1} }
func damaged(s *Source)     { s.Problem = "damaged" }
func unreadable(s *Source)  { s.Problem, s.openEnded = "unreadable", true }
func foreign(s *Source)     { s.Origin, s.cluster = newOrigin, newOrigin }
func uncommitted(s *Source) { s.committed = 1 }
func released(s *Source)    { s.log = s.log[len(s.log)-1:] }

// survivor returns a running member of the old cluster.
func survivor(id, index uint64, serves bool) peer {
	return peer{serves: serves, listed: true, peerInfo: &peerpb.InfoResponse{
		ClusterId: oldOrigin, Origin: oldOrigin, MemberId: id, AppliedIndex: index,
		Members: []*rpcpb.Member{{ID: 1}, {ID: 2}, {ID: 3}},
	}}
}

// waitsWithDamage returns a voter that reports the end of its WAL.
func waitsWithDamage(index, term uint64) peer {
	p := survivor(2, 0, false)
	p.waits, p.peerInfo.Blank = true, true
	p.peerInfo.Spans = []*peerpb.Span{{Term: term, Last: index}}
	return p
}

// successor returns a serving member of a cluster that was made from the data of an origin.
func successor(of uint64, r *coorddpb.Rebuild) peer {
	return peer{serves: true, peerInfo: &peerpb.InfoResponse{
		ClusterId: 99, Origin: 99, Predecessor: &peerpb.Predecessor{Origin: of, Rebuild: r},
	}}
}

func ruleOf(err error) Rule {
	if r, ok := errors.AsType[*Refusal](err); ok {
		return r.Rule
	}
	return ""
}

func TestChoose(t *testing.T) {
	type all = []*Source
	forked := dir(1, "11")
	for name, c := range map[string]struct {
		sources all
		want    string
		rule    Rule
	}{
		"nothing":                   {all{dir(1, "")}, "", ruleNoData},
		"longer log":                {all{dir(1, "1"), dir(2, "11")}, "m2", ""},
		"later term":                {all{dir(1, "111", uncommitted), dir(2, "12")}, "m2", ""},
		"revisions order nothing":   {all{dir(1, "1", func(s *Source) { s.Revision = 99 }), dir(2, "11")}, "m2", ""},
		"diverged":                  {all{dir(1, "11"), dir(2, "122")}, "", ruleUndecided},
		"two leaders of a term":     {all{dir(1, "11", func(s *Source) { s.log[1].Data = nil }), dir(2, "111")}, "", ruleUndecided},
		"another cluster":           {all{dir(1, "1"), dir(2, "11", foreign)}, "", ruleUndecided},
		"empty other cluster":       {all{dir(1, "", foreign), backup(Archive, "1")}, "archive", ""},
		"newer archive":             {all{dir(1, "1"), backup(Archive, "11")}, "archive", ""},
		"older archive":             {all{dir(1, "11"), backup(Archive, "1")}, "m1", ""},
		"archive has another end":   {all{dir(1, "111"), backup(Archive, "12")}, "", ruleUndecided},
		"archive ends before WAL":   {all{dir(1, "111", released), backup(Archive, "1")}, "", ruleUndecided},
		"archive of the other side": {all{forked, backup(Archive, "122", func(s *Source) { s.contradicted = all{forked} })}, "", ruleUndecided},
		"newer, but encrypted":      {all{dir(1, "1"), backup(Archive, "11", damaged)}, "", ruleUnusable},
		"older and encrypted":       {all{dir(1, "11"), backup(Archive, "1", damaged)}, "m1", ""},
		"unreadable":                {all{dir(1, "11"), backup(Archive, "1", unreadable)}, "", ruleUnusable},
		"newer, but damaged":        {all{dir(1, "11", damaged), dir(2, "1")}, "", ruleUnusable},
		"equal and damaged":         {all{dir(1, "11", damaged), dir(2, "11")}, "m2", ""},
		"newer snapshot":            {all{dir(1, "1"), backup(Snapshot, "11")}, "snapshot", ""},
		"older snapshot":            {all{backup(Archive, "11"), backup(Snapshot, "1")}, "archive", ""},
		"foreign snapshot":          {all{dir(1, "11"), backup(Snapshot, "1", foreign)}, "", ruleUndecided},
		"alarm":                     {all{dir(1, "11", alarmed)}, "", ruleCorrupt},
	} {
		for range 2 {
			got, err := choose(c.sources)
			if ruleOf(err) != c.rule || err == nil && got.Path != c.want {
				t.Errorf("%s: got %v, %v", name, got, err)
			}
			slices.Reverse(c.sources)
		}
	}
}

func TestRules(t *testing.T) {
	runs := func(p ...peer) func(*facts) { return func(f *facts) { f.peers = p } }
	both := func(a, b func(*facts)) func(*facts) { return func(f *facts) { a(f); b(f) } }
	stranger := peer{serves: true, listed: true, peerInfo: &peerpb.InfoResponse{ClusterId: 5, Origin: 5}}
	lonely := peer{peerInfo: successor(oldOrigin, nil).peerInfo}
	lonely.peerInfo.AppliedIndex = 5
	quarantined := survivor(2, 1, false)
	quarantined.peerInfo.Aside = true
	wiped := func(f *facts) { *f.own = Source{Empty: true} }
	inherits := func(f *facts) {
		f.own.record.Predecessor = &peerpb.Predecessor{Origin: newOrigin}
		f.explicit = f.own
	}
	waitsHere := func(f *facts) {
		self := waitsWithDamage(2, 1)
		self.peerInfo.MemberId = 1
		f.own.Running = true
		members := f.own.members
		f.own.describeRunning([]peer{self})
		f.own.members = members
	}
	changing := func(f *facts) { f.own.electors = []*member.Member{{ID: 1}, {ID: 2}, {ID: 3}, {ID: 4}} }
	has := func(s *Source) func(*facts) { return func(f *facts) { f.sources = append(f.sources, s) } }
	uses := func(s ...*Source) func(*facts) {
		return func(f *facts) { f.sources, f.explicit = append(f.sources, s...), s[0] }
	}
	for name, c := range map[string]struct {
		change       func(*facts)
		rule, forced Rule
	}{
		"serves":                  {runs(survivor(2, 2, true)), ruleServes, ruleServes},
		"successor runs":          {runs(successor(oldOrigin, nil)), ruleRebuilt, ruleRebuilt},
		"reused address":          {runs(successor(newOrigin, nil)), "", ""},
		"archived successor":      {func(f *facts) { f.successor = newOrigin }, ruleRebuilt, ""},
		"prepared to rejoin":      {func(f *facts) { f.awaited = []string{"url"} }, ruleRebuilt, ""},
		"repeated":                {func(f *facts) { f.repeated = true }, ruleRebuilt, ""},
		"hangs":                   {runs(peer{unclear: "timeout"}), ruleUnclear, ""},
		"voter runs":              {runs(survivor(2, 1, false)), ruleQuorum, ""},
		"majority of disks":       {has(dir(2, "1")), ruleQuorum, ""},
		"copy of this member":     {has(dir(1, "1")), "", ""},
		"damaged voter":           {has(dir(2, "1", damaged)), "", ""},
		"quarantined voter":       {has(dir(2, "1", func(s *Source) { s.barred = true })), "", ""},
		"newer read replica":      {runs(survivor(4, 3, false)), ruleNewer, ruleNewer},
		"newer WAL elsewhere":     {runs(waitsWithDamage(3, 1)), ruleNewer, ruleNewer},
		"this one waits, damaged": {both(waitsHere, runs(survivor(3, 1, false))), "", ""},
		"equal WAL elsewhere":     {runs(waitsWithDamage(2, 1)), "", ""},
		"replaced WAL elsewhere":  {both(has(dir(1, "112")), runs(waitsWithDamage(5, 1))), "", ""},
		"stranger in --join":      {runs(stranger), ruleServes, ruleServes},
		"election":                {both(uses(backup(Snapshot, "1")), runs(survivor(2, 2, false), survivor(3, 2, false))), ruleServes, ruleServes},
		"old copy of survivor":    {both(both(wiped, has(dir(2, "1"))), runs(survivor(2, 5, false))), ruleNewer, ruleNewer},
		"successor survives":      {both(both(wiped, has(backup(Snapshot, "1"))), runs(lonely)), ruleNewer, ruleNewer},
		"has met a successor":     {func(f *facts) { f.own.record.QuarantineReason = "it stands aside" }, ruleRebuilt, ""},
		"other has met one":       {runs(quarantined), ruleRebuilt, ""},
		"alarm":                   {uses(dir(2, "11", alarmed)), "", ""},
		"alarm and removed":       {uses(dir(4, "11", alarmed)), ruleRemoved, ""},
		"change is unfinished":    {both(changing, has(dir(2, "1"))), "", ""},
		"other knows its end":     {both(changing, has(dir(2, "11"))), ruleQuorum, ""},
		"removed":                 {has(dir(4, "111")), ruleRemoved, ""},
		"earlier on purpose":      {uses(backup(Snapshot, "1"), dir(2, "11")), "", ""},
		"newest on purpose":       {uses(dir(2, "111")), ruleQuorum, ""},
		"stalled archive":         {uses(dir(2, "111", released), backup(Archive, "1")), ruleQuorum, ""},
		"named by the alarm":      {uses(dir(2, "11", func(s *Source) { s.alarms = map[member.ID]uint64{2: 1} })), ruleCorrupt, ""},
		"unused on purpose":       {uses(dir(1, "11", func(s *Source) { s.Empty = true })), ruleNoData, ""},
		"encrypted on purpose":    {uses(backup(Archive, "11", damaged)), ruleUnusable, ruleUnusable},
		"damaged on purpose":      {uses(dir(2, "11", damaged, func(s *Source) { s.damage = errors.New("bit") })), ruleUnusable, ""},
		"other may know its end":  {both(changing, runs(survivor(2, 1, false))), ruleQuorum, ""},
		"empty on purpose":        {uses(dir(2, "")), ruleNoData, ruleNoData},
		"undo by a minority":      {uses(dir(1, "1", foreign)), "", ""},
		"undo by a majority":      {uses(dir(1, "1", foreign), dir(2, "1", foreign)), "", ""},
		"archive of predecessor":  {both(inherits, has(backup(Archive, "1", foreign))), "", ""},
		"force is no choice":      {has(dir(2, "1", unreadable)), ruleUnusable, ruleUnusable},
	} {
		for force, want := range map[bool]Rule{false: c.rule, true: c.forced} {
			own := dir(1, "11")
			f := &facts{own: own, sources: []*Source{own}, force: force}
			c.change(f)
			if _, err := f.decide(); ruleOf(err) != want {
				t.Errorf("%s, force %t: got %v, want %q", name, force, err, want)
			}
		}
	}
}

// Only the choice of an earlier state lets rejoin give up the later writes of other machines without --force.
func TestChoiceOfAClusterIsNoEarlierState(t *testing.T) {
	wiped := func() *Source { return dir(1, "1", foreign, func(s *Source) { s.contents = wipedContents }) }
	snapshot := backup(Snapshot, "11", func(s *Source) { s.contents = realContents })
	end := backup(Archive, "11")
	side := dir(1, "11")
	otherSide := backup(Archive, "122", func(s *Source) { s.isTimeline, s.contradicted = true, []*Source{side} })
	newest := backup(Snapshot, "111", func(s *Source) { s.scheduled = true })
	for name, c := range map[string]struct {
		facts facts
		want  bool
	}{
		"snapshot on an empty machine":   {facts{sources: []*Source{dir(1, ""), snapshot}, explicit: snapshot}, true},
		"snapshot beside an empty start": {facts{sources: []*Source{wiped(), snapshot}, explicit: snapshot}, false},
		"the only snapshot":              {facts{sources: []*Source{dir(1, ""), newest}, explicit: newest}, true},
		"snapshot ahead of the archive":  {facts{sources: []*Source{newest, end}, explicit: newest}, false},
		"one side of a fork":             {facts{sources: []*Source{side, otherSide}, explicit: side}, false},
		"time":                           {facts{sources: []*Source{wiped(), end}, explicit: end, pointInTime: true}, true},
		"end of a timeline":              {facts{explicit: end, pointInTime: true, wholeTimeline: true}, false},
		"end of an earlier window": {
			facts{explicit: end, pointInTime: true, wholeTimeline: true, timelines: []*Source{backup(Archive, "111")}}, true,
		},
	} {
		if got := c.facts.earlier(c.facts.explicit); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

// Whoever adds --force has read about all that it overrides.
func TestRefusalNamesAllThatForceOverrides(t *testing.T) {
	own := dir(1, "11")
	f := &facts{own: own, sources: []*Source{own, dir(2, "1")}, peers: []peer{{unclear: "timeout"}}, successor: newOrigin}
	_, err := f.decide()
	for _, want := range []string{"the archive shows", "does not answer", "can have a quorum"} {
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("the refusal lacks %q: %v", want, err)
		}
	}
	damaged(own)
	own.damage = errors.New("damaged")
	if _, err := f.decide(); err == nil || strings.Contains(err.Error(), "--force") {
		t.Errorf("before the choice of a source, which has guards of its own: %v", err)
	}
	own.noWAL = true
	_, err = admit(own, nil, []peer{successor(newOrigin, nil)}, false)
	if text := fmt.Sprint(err); !strings.Contains(text, "no WAL") || !strings.Contains(text, "was not made from") {
		t.Errorf("rejoin: %v", err)
	}
}

func TestRejoinNamesAnEmptyCluster(t *testing.T) {
	empty := peer{serves: true, peerInfo: &peerpb.InfoResponse{ClusterId: oldOrigin, Origin: newOrigin, Unused: true}}
	if _, err := admit(dir(1, "1"), nil, []peer{empty}, false); !strings.Contains(fmt.Sprint(err), "is EMPTY") {
		t.Errorf("got %v", err)
	}
}

func TestRejoinNamesFallingFencingTokens(t *testing.T) {
	own := dir(1, "1", foreign)
	own.Revision = 9000
	for predecessor, falls := range map[uint64]bool{oldOrigin: true, 5: false} {
		own.record.Predecessor = &peerpb.Predecessor{Origin: predecessor}
		_, err := admit(own, nil, []peer{survivor(2, 5, true)}, false)
		if ruleOf(err) != ruleUnrelated || strings.Contains(err.Error(), "FALL from 9000") != falls {
			t.Errorf("made from the origin %d: got %v", predecessor, err)
		}
	}
}

// The usual advice, to rebuild first, would lead in a circle.
func TestRejoinNamesARebuiltMemberThatIsQuarantined(t *testing.T) {
	rebuilt := successor(oldOrigin, nil)
	rebuilt.serves = false
	rebuilt.peerInfo.Aside = true
	_, err := admit(dir(1, "1"), nil, []peer{rebuilt}, true)
	if ruleOf(err) != ruleNoCluster || !strings.Contains(err.Error(), "coordd overrule") {
		t.Errorf("got %v", err)
	}
}

// Rebuild has run on two machines, and the member with the older data was started.
func TestRejoinNamesTheSourceOfAnUnusedRebuild(t *testing.T) {
	own := dir(1, "111", damaged)
	own.log, own.members, own.builtFrom = nil, nil, dir(2, "111")
	_, err := admit(own, nil, []peer{successor(oldOrigin, &coorddpb.Rebuild{Index: 2, Term: 1})}, false)
	if !strings.Contains(fmt.Sprint(err), "coordd rebuild --use m2") {
		t.Errorf("got %v", err)
	}
}

func TestLosses(t *testing.T) {
	own, old := dir(1, "111"), backup(Snapshot, "1")
	own.access = withGenerations(t, map[string]string{"same": "a", "revoked": "b"})
	old.access = withGenerations(t, map[string]string{"same": "a", "revoked": "a", "deleted": "a", "password": ""})
	got := (&facts{sources: []*Source{own, old, dir(1, "11")}}).losses(old, old, nil)
	if !slices.Equal(got.Writes, []string{"the last 2 of the writes in the directory m1"}) ||
		!slices.Equal(got.Revocations, []string{"deleted", "revoked"}) || len(got.Unseen) != 2 {
		t.Errorf("got %+v", got)
	}
}

func TestAdmit(t *testing.T) {
	rebuilt := []peer{successor(oldOrigin, &coorddpb.Rebuild{Index: 2, Term: 2})}
	newcomer := peer{serves: true, listed: true, peerInfo: &peerpb.InfoResponse{ClusterId: 99, Origin: 99}}
	chosen := []peer{successor(oldOrigin, &coorddpb.Rebuild{Index: 2, Term: 2, Earlier: true, GivenUp: []uint64{newOrigin}})}
	for name, c := range map[string]struct {
		own   *Source
		peers []peer
		rule  Rule
		loses bool
	}{
		"nobody serves":        {dir(1, "1"), []peer{survivor(2, 1, false)}, ruleNoCluster, false},
		"both sides serve":     {dir(1, "1"), []peer{survivor(2, 1, true), rebuilt[0]}, ruleSeveral, false},
		"empty machine":        {dir(1, "", foreign), rebuilt, "", false},
		"equal":                {dir(1, "12"), rebuilt, "", false},
		"another has joined":   {dir(1, "12"), []peer{newcomer, rebuilt[0]}, "", false},
		"behind":               {dir(1, "1"), rebuilt, "", false},
		"ahead":                {dir(1, "122"), rebuilt, ruleLostWrites, true},
		"maybe acknowledged":   {dir(1, "122", uncommitted), rebuilt, ruleLostWrites, true},
		"replaced entries":     {dir(1, "111", uncommitted), rebuilt, "", false},
		"ahead without write":  {dir(1, "123", func(s *Source) { s.log[2].Data = nil }), rebuilt, "", false},
		"ahead in data file":   {dir(1, "1222", released), rebuilt, ruleLostWrites, true},
		"diverged":             {dir(1, "11"), rebuilt, ruleLostWrites, true},
		"later leader's write": {dir(1, "134", uncommitted, func(s *Source) { s.log[2].Data = nil }), rebuilt, ruleLostWrites, true},
		"committed by a later": {dir(1, "1113", uncommitted, func(s *Source) { s.log[3].Data = nil }), rebuilt, ruleLostWrites, true},
		"later term":           {dir(1, "3"), rebuilt, ruleLostWrites, true},
		"damaged WAL":          {dir(1, "1", unreadable), rebuilt, "", true},
		"WAL not named":        {dir(1, "1", func(s *Source) { s.noWAL = true }), rebuilt, ruleUnusable, true},
		"unrelated":            {dir(1, "1", foreign), rebuilt, ruleUnrelated, true},
		"source not reported":  {dir(1, "1"), []peer{successor(oldOrigin, nil)}, ruleLostWrites, true},
		"earlier on purpose":   {dir(1, "122"), chosen, "", true},
		"undone":               {dir(1, "1", foreign), chosen, "", true},
		"removed":              {dir(4, "1"), []peer{survivor(2, 5, true)}, "", false},
	} {
		a, err := admit(c.own, nil, c.peers, false)
		if ruleOf(err) != c.rule || (a.loss != "") != c.loses || a.member {
			t.Errorf("%s: got %+v, %v", name, a, err)
		}
		if _, err := admit(c.own, nil, c.peers, true); (err != nil) != (c.rule == ruleNoCluster || c.rule == ruleSeveral) {
			t.Errorf("%s with force: got %v", name, err)
		}
	}
	if a, err := admit(dir(1, "1"), nil, []peer{survivor(1, 1, true)}, true); err != nil || !a.member {
		t.Errorf("on a member of the cluster: got %+v, %v", a, err)
	}
}

// Otherwise each of two damaged members with the same WAL would send the operator to the other.
func TestWALWithoutFurtherWritesIsNotNewer(t *testing.T) {
	own := dir(1, "111", damaged, func(s *Source) { s.log[2].Data = nil })
	archived := backup(Archive, "11")
	for end, want := range map[uint64]Rule{3: "", 4: ruleNewer} {
		f := facts{own: own, sources: []*Source{own, archived}, peers: []peer{waitsWithDamage(end, 1)}}
		if chosen, err := f.decide(); chosen != archived || ruleOf(err) != want {
			t.Errorf("beside a WAL that ends at entry %d: got %v, %v", end, chosen, err)
		}
	}
}

// An order reaches a member by a restart, during which that member does not answer.
func TestEarlierAnswerOfAStoppedMemberCounts(t *testing.T) {
	heard := func(p peer) []Heard {
		return []Heard{{URL: p.url, Finding: ask.Finding{Presence: ask.Ordered, Info: p.peerInfo}}}
	}
	ahead := waitsWithDamage(3, 1)
	foreigner := waitsWithDamage(3, 1)
	foreigner.peerInfo.Origin++
	for name, c := range map[string]struct {
		change func(*facts)
		want   Rule
	}{
		"ahead":               {func(*facts) {}, ruleNewer},
		"level":               {func(f *facts) { f.heard = heard(waitsWithDamage(2, 1)) }, ""},
		"other cluster":       {func(f *facts) { f.heard = heard(foreigner) }, ""},
		"level since":         {func(f *facts) { f.peers = []peer{waitsWithDamage(2, 1)} }, ""},
		"the archive has all": {func(f *facts) { f.sources = append(f.sources, backup(Archive, "111")) }, ""},
		"chosen archive": {func(f *facts) {
			f.explicit = backup(Archive, "11")
			f.sources = append(f.sources, f.explicit)
		}, ruleNewer},
		"earlier on purpose": {func(f *facts) {
			f.explicit = backup(Snapshot, "1")
			f.sources = append(f.sources, f.explicit)
		}, ""},
	} {
		own := dir(1, "11")
		f := &facts{own: own, sources: []*Source{own}, heard: heard(ahead)}
		c.change(f)
		if _, err := f.decide(); ruleOf(err) != c.want {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}

func TestWALWithoutItsDataDirectoryCounts(t *testing.T) {
	own := dir(1, "111")
	for id, want := range map[uint64]Rule{2: ruleNewer, 9: ""} {
		lone := waitsWithDamage(4, 1)
		lone.peerInfo.Origin, lone.peerInfo.MemberId = 0, id
		f := facts{own: own, sources: []*Source{own}, peers: []peer{lone}}
		if _, err := f.decide(); ruleOf(err) != want {
			t.Errorf("beside the WAL of member %d: got %v", id, err)
		}
	}
}
