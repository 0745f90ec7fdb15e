package splitbrain

import (
	"cmp"
	"hash/crc32"
	"slices"
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/cluster/lineage"
)

// maxSpans is the number of terms that a History keeps. The oldest are dropped.
const maxSpans = lineage.MaxSpans

// span describes committed entries of one term.
type span = lineage.Span

// forkOf returns the first term in which other has committed entries that contradict those of own, or 0.
func forkOf(own, other *peerInfo) uint64 {
	return lineage.ForkTerm(lineage.SpansOf(own), lineage.SpansOf(other))
}

// committed returns the highest index that a member knows to be committed.
func committed(c *peerInfo) uint64 {
	if len(c.Spans) == 0 {
		return c.AppliedIndex
	}
	return max(c.AppliedIndex, c.Spans[len(c.Spans)-1].GetLast())
}

// History records which indexes were committed in which term. Unlike the Raft log it is not compacted, so two
// members find a fork long after it has happened. It may have gaps. Any goroutine may call its methods.
type History struct {
	mu    sync.Mutex
	spans []span // ascending by term
}

// Commit records committed entries, which are in order.
func (h *History) Commit(entries []*raftpb.Entry) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for len(entries) > 0 {
		s := span{Term: entries[0].GetTerm(), First: entries[0].GetIndex()}
		known := h.tipLocked()
		sampled := known.Term == s.Term && known.Sample != 0
		for ; len(entries) > 0 && entries[0].GetTerm() == s.Term; entries = entries[1:] {
			s.Last = entries[0].GetIndex()
			if data := entries[0].GetData(); !sampled && len(data) > 0 {
				s.Sample = s.Last
				s.Sum = crc32.ChecksumIEEE(data)
				sampled = true
			}
		}
		h.addLocked(s)
	}
}

// learn adds what spans describe of the entries up to index.
func (h *History) learn(spans []span, index uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, s := range spans {
		if s.Sample > index {
			s.Sample = 0
			s.Sum = 0
		}
		if s.Last = min(s.Last, index); s.First <= s.Last {
			h.addLocked(s)
		}
	}
}

// complete fills gaps, which snapshots leave, with the spans of a member of our side whose log contains our last entry.
func (h *History) complete(spans []span) {
	tip := h.tip()
	if slices.ContainsFunc(spans, func(s span) bool { return s.Term == tip.Term }) {
		h.learn(spans, tip.Last)
	}
}

func (h *History) addLocked(s span) {
	if s.Term == 0 {
		return
	}
	i, found := slices.BinarySearchFunc(h.spans, s.Term, func(s span, term uint64) int { return cmp.Compare(s.Term, term) })
	if !found {
		h.spans = slices.Insert(h.spans, i, s)
		h.spans = h.spans[max(0, len(h.spans)-maxSpans):]
		return
	}
	old := &h.spans[i]
	old.First = min(old.First, s.First)
	old.Last = max(old.Last, s.Last)
	if s.Sample != 0 && (old.Sample == 0 || s.Sample < old.Sample) {
		old.Sample = s.Sample
		old.Sum = s.Sum
	}
}

// tip returns the latest span, or the zero value.
func (h *History) tip() span {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.tipLocked()
}

func (h *History) tipLocked() span {
	if len(h.spans) == 0 {
		return span{}
	}
	return h.spans[len(h.spans)-1]
}

// refutes reports whether a log with an entry of this index and term cannot contain the committed entries.
func (h *History) refutes(index, term uint64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if tip := h.tipLocked(); term == 0 || term == tip.Term && index >= tip.First {
		return false
	}
	return slices.ContainsFunc(h.spans, span{Term: term, First: index, Last: index}.Contradicts)
}

func (h *History) list() []span {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.spans)
}

func (h *History) toProto() (spans []*peerpb.Span) {
	for _, s := range h.list() {
		spans = append(spans, &peerpb.Span{
			Term:   s.Term,
			First:  s.First,
			Last:   s.Last,
			Sample: s.Sample,
			Sum:    s.Sum,
		})
	}
	return spans
}
