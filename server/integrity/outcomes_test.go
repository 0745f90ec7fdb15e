package integrity

import (
	"slices"
	"testing"
	"testing/synctest"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/mvcc/backend"
)

func TestDifferentOutcomes(t *testing.T) {
	const same, other, old = "the leader's table", "another table", "no checksum"
	for _, test := range []struct {
		second, third string
		alarms        []uint64
		warnings      int
	}{
		{same, same, nil, 0},
		{same, other, []uint64{3}, 0},
		{other, other, []uint64{1}, 0},
		{same, old, nil, 0},
		{old, old, nil, 0},
		{other, old, nil, 1},
	} {
		dir := t.TempDir()
		synctest.Test(t, func(t *testing.T) {
			l := newLeader(t, dir)
			defer l.m.Close()
			core, logs := observer.New(zap.WarnLevel)
			l.c.Logger = zap.New(core)
			l.ended = func(w backend.Window) map[uint64]backend.Window {
				all := map[string]backend.Window{same: w}
				w.Outcomes++
				all[other] = w
				w.Outcomes = 0
				all[old] = w
				return map[uint64]backend.Window{2: all[test.second], 3: all[test.third]}
			}
			for epoch := range uint64(4) {
				if err := l.Propose(t.Context(), &requestpb.InternalRaftRequest{EpochEnd: &requestpb.EpochEndRequest{Epoch: epoch}}, false); err != nil {
					t.Fatal(err)
				}
				l.run(2*interval + interval/2)
			}
			if warnings := logs.FilterLevelExact(zap.WarnLevel).Len(); !slices.Equal(l.alarms(), test.alarms) || warnings != test.warnings {
				t.Errorf("%+v: alarms for %v, and %d warnings", test, l.alarms(), warnings)
			}
			if wrong := slices.Contains(test.alarms, 1); wrong != (l.c.Agreed() == 0) {
				t.Errorf("%+v: a majority has agreed with the leader at %d", test, l.c.Agreed())
			}
		})
	}
}
