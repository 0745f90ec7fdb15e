package splitbrain

import (
	"fmt"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"pgregory.net/rapid"
)

// extend appends the entries of some further terms to a copy of log.
func extend(t *rapid.T, log []*raftpb.Entry, side string) []*raftpb.Entry {
	log, term := slices.Clone(log), uint64(0)
	if len(log) > 0 {
		term = log[len(log)-1].GetTerm()
	}
	for range rapid.IntRange(0, 3).Draw(t, "terms") {
		term += rapid.Uint64Range(1, 2).Draw(t, "gap")
		for i := range rapid.IntRange(1, 4).Draw(t, "entries") {
			e := &raftpb.Entry{Index: new(uint64(len(log) + 1)), Term: new(term)}
			if i > 0 { // a leader begins with an empty entry
				e.Data = fmt.Append(nil, side, len(log))
			}
			log = append(log, e)
		}
	}
	return log
}

// Two histories contradict each other exactly if their logs differ at an index. Gaps never cause a contradiction.
func TestForksAgainstLogs(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		history := func(log []*raftpb.Entry, gaps bool) *peerInfo {
			h := new(History)
			for batch := range slices.Chunk(log, rapid.IntRange(1, 5).Draw(t, "batch")) {
				if !gaps || rapid.Bool().Draw(t, "seen") {
					h.Commit(batch)
				}
			}
			return &peerInfo{Spans: h.toProto()}
		}
		common := extend(t, nil, "")
		a, b := extend(t, common, "a"), extend(t, common[:rapid.IntRange(0, len(common)).Draw(t, "copy")], "b")
		n := min(len(a), len(b))
		differ := !slices.EqualFunc(a[:n], b[:n], func(x, y *raftpb.Entry) bool { return x.GetTerm() == y.GetTerm() && string(x.Data) == string(y.Data) })
		if found := forkOf(history(a, false), history(b, false)) != 0; found != differ {
			t.Fatalf("fork %t, want %t", found, differ)
		}
		if !differ && forkOf(history(a, true), history(b, true)) != 0 {
			t.Fatal("gaps look like a fork")
		}
	})
}

func TestHistoryIsBounded(t *testing.T) {
	h := new(History)
	for i := range uint64(2 * maxSpans) {
		h.Commit([]*raftpb.Entry{{Index: new(i + 1), Term: new(i + 1)}})
	}
	if got := h.list(); len(got) != maxSpans || h.tip().Term != 2*maxSpans {
		t.Errorf("%d spans up to %v", len(got), h.tip())
	}
}
