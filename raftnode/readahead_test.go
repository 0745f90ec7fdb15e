package raftnode

import (
	"math"
	"sync"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/simfs"
)

// The contract of raft.Storage demands at least one entry, but memlog.Entries returns none while the disk is read.
// This test fails if a new version of raft then panics, spins, sends a snapshot, or does not ask again.
func TestRaftAcceptsEmptyAnswerFromEntries(t *testing.T) {
	for name, slow := range map[string]string{"first segment": "*.held", "later segment": "*4.held"} {
		t.Run(name, func(t *testing.T) {
			pinTest(t, func(t *testing.T, h *holding) {
				h.write(50)
				disk := make(chan struct{})
				finishReads := sync.OnceFunc(func() { close(disk) })
				defer finishReads()
				h.lead.plan.Add(simfs.Fault{Op: simfs.OpRead, Path: slow, Hook: func(simfs.Op, string) { <-disk }})
				term := h.lead.node.Status().Term

				h.late.restart()
				next := h.awaitEmptyAppends(30) // one for each heartbeat, so for about three election timeouts
				must.OK(t, h.lead.node.wait(t.Context(), func() {
					if ents, err := h.lead.node.mem.Entries(next, next+1, math.MaxUint64); len(ents) > 0 || err != nil {
						t.Errorf("Entries(%d) = %d entries, %v; want none and no error", next, len(ents), err)
					}
				}))
				h.write(3) // the leader still commits
				h.wantFollower(FromDisk, "")
				if applied := h.late.state().index; applied != next-1 {
					t.Errorf("the follower has applied entry %d while the leader reads entry %d", applied, next)
				}

				finishReads()
				h.finish(0)
				if now := h.lead.node.Status().Term; now != term {
					t.Errorf("the term rose from %d to %d", term, now)
				}
			})
		})
	}
}

// awaitEmptyAppends waits until the leader has sent count messages MsgApp without entries to the late member, all at
// the same index. It returns the index of the next entry.
func (h *holding) awaitEmptyAppends(count int) (next uint64) {
	h.t.Helper()
	sent := map[uint64]int{}
	h.set(func() {
		h.observe = func(m *raftpb.Message) {
			if m.GetType() != raftpb.MsgApp || m.GetTo() != h.late.id || len(m.GetEntries()) > 0 {
				return
			}
			if sent[m.GetIndex()]++; sent[m.GetIndex()] == count {
				next, h.observe = m.GetIndex()+1, nil
			}
		}
	})
	h.eventually("raft sends messages without entries", func() (ok bool) {
		h.set(func() { ok = next > 0 })
		return ok
	})
	return next
}
