package request

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/raftnode"
)

// proposals is a log that records the proposals.
type proposals []*raftnode.Proposal

func (l *proposals) Propose(p *raftnode.Proposal) error { *l = append(*l, p); return nil }
func (l *proposals) Recall(*raftnode.Proposal) bool     { return false }
func (l *proposals) Withdraw(*raftnode.Proposal)        {}
func (l *proposals) Status() raftnode.Status            { return raftnode.Status{} }

func (l *proposals) ProposeConf(p *raftnode.Proposal, _ raftpb.ConfChangeI) error {
	return l.Propose(p)
}

// A request without a result is proposed again only if its old proposal can never be applied. If a
// snapshot may contain its effect, the outcome is unknown.
func TestReconsider(t *testing.T) {
	t.Parallel()
	unknown := errors.New("unknown")
	type step struct {
		bound    uint64 // the term that the proposal is bound to
		applied  uint64 // the term that the apply loop has reached
		snapshot bool   // by a snapshot
		again    bool   // the request is proposed again
		err      error
	}
	for name, steps := range map[string][]step{
		"waits for a leader":          {{bound: 0, applied: 6}, {bound: 0, applied: 7, snapshot: true}},
		"may still come":              {{bound: 6, applied: 6}, {bound: 7, applied: 6, snapshot: true}},
		"lost":                        {{bound: 5, applied: 6, again: true}},
		"lost twice":                  {{bound: 5, applied: 6, again: true}, {bound: 6, applied: 8, again: true}},
		"maybe in the snapshot":       {{bound: 5, applied: 6, snapshot: true, err: unknown}},
		"maybe in an older snapshot":  {{bound: 6, applied: 6, snapshot: true}, {bound: 6, applied: 7, err: unknown}},
		"made after the snapshot":     {{bound: 0, applied: 6, snapshot: true}, {bound: 6, applied: 7, again: true}},
		"repeated after the snapshot": {{bound: 0, applied: 6, snapshot: true}, {bound: 6, applied: 7, again: true}, {bound: 7, applied: 8, again: true}},
	} {
		t.Run(name, func(t *testing.T) {
			var log proposals
			p := newProposer(&log)
			p.TimedOut = func(time.Time) error { return unknown }
			w, err := p.Enqueue(t.Context(), &requestpb.InternalRaftRequest{Put: &rpcpb.PutRequest{Key: []byte("k")}}, false)
			if err != nil {
				t.Fatal(err)
			}
			for i, s := range steps {
				before := len(log)
				if s.snapshot {
					p.Skipped(s.applied)
				} else {
					p.Reached(s.applied)
				}
				w.seen = p.applied.Load()
				if err := w.reconsider(s.bound); !errors.Is(err, s.err) {
					t.Errorf("step %d: %v, want %v", i, err, s.err)
				}
				if again := len(log) > before; again != s.again {
					t.Errorf("step %d: proposed again: %v, want %v", i, again, s.again)
				}
			}
			for _, again := range log[1:] {
				if !bytes.Equal(again.Data, log[0].Data) { // the data contains the request's id
					t.Errorf("%q was proposed again as %q", log[0].Data, again.Data)
				}
			}
		})
	}
}
