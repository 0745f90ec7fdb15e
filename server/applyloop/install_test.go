package applyloop

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/pace"
	"github.com/coordd/coordd/snap"
	"github.com/coordd/coordd/wal"
)

// checkingRaft records the applied index, and answers CheckConf with mismatch.
type checkingRaft struct {
	Raft
	applied  uint64
	mismatch error
}

func (r *checkingRaft) Applied(index uint64)              { r.applied = index }
func (r *checkingRaft) CheckConf(*raftpb.ConfState) error { return r.mismatch }

// A repair may install a data file while a snapshot waits for the loop. If the file includes the snapshot, it stays.
// The loop ends if Raft has other members than the file.
func TestSnapshotAfterNewerRepair(t *testing.T) {
	for index, mismatch := range map[uint64]error{8: errors.New("other voters"), 9: nil, 10: nil} {
		m, r := open(t, "repaired"), &checkingRaft{mismatch: mismatch}
		l := NewLoop(NewState(m, 1), Options{Raft: r})
		l.state.appliedIndex.Store(10)
		err := l.installSnapshot(&raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: &index}})
		if !errors.Is(err, mismatch) || l.state.machine.Load() != m || l.state.AppliedIndex() != 10 || r.applied != index {
			t.Errorf("snapshot at %d: %v; the data are at %d, Raft at %d", index, err, l.state.AppliedIndex(), r.applied)
		}
	}
}

type noMeter struct{ Meter }

func (noMeter) Installing(bool) {}

// A defragmentation ends by renaming its copy. That must not happen after a snapshot has taken the name.
func TestSnapshotEndsDefragmentation(t *testing.T) {
	files, err := snap.Open(simfs.NewMem(), "/", snap.Options{})
	if err != nil {
		t.Fatal(err)
	}
	h := snap.Header{Position: wal.Position{Index: 9, Term: 1}, Size: 4}
	if err := Receive(t.Context(), files, h, strings.NewReader("data"), new(pace.Pacer)); err != nil {
		t.Fatal(err)
	}
	m := open(t, "old")
	install := func(string) (*apply.Machine, error) {
		// No apply loop runs, so a defragmentation that has begun would wait for one.
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		return nil, fmt.Errorf("defragmentation during the installation: %w", m.Backend.Defragment(ctx, backend.Sweep{}))
	}
	l := NewLoop(NewState(m, 1), Options{Snaps: files, Meter: noMeter{}, Install: install, Logger: zap.NewNop()})
	if err := l.replaceData(h.Position); !errors.Is(err, backend.ErrDefragStopped) {
		t.Error(err)
	}
}
