package integrity

import (
	"context"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/peer"
	"github.com/coordd/coordd/server/applyloop"
)

// sourceOf returns the source of a leader whose data were compared up to these entries, and counts its open files.
func sourceOf(t *testing.T, agreed, proven uint64) (s *RepairSource, open *int) {
	m, err := apply.Open(filepath.Join(t.TempDir(), "db"), apply.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() }) // the files are deleted
	open = new(int)
	return &RepairSource{
		Data: applyloop.NewState(m, 1), IsLeader: func() bool { return true },
		Agreed: func() uint64 { return agreed }, Proven: func() uint64 { return proven },
		Snapshot: func(context.Context) (*peer.Snapshot, error) {
			*open++
			return &peer.Snapshot{Close: func() error { *open--; return nil }}, nil
		},
	}, open
}

// A leader whose rows nobody has compared could replace right data by wrong ones.
func TestOnlyComparedDataAreSent(t *testing.T) {
	for _, x := range []struct {
		agreed, proven uint64
		want           codes.Code
		files          int
	}{
		{agreed: 9, proven: 10, want: codes.Unavailable},
		{agreed: 10, proven: 9, want: codes.Unavailable},
		{agreed: 10, proven: 10, want: codes.OK, files: 1},
	} {
		s, open := sourceOf(t, x.agreed, x.proven)
		if _, err := s.Open(t.Context(), &peerpb.DataRequest{Agreed: 10}); status.Code(err) != x.want || *open != x.files {
			t.Errorf("%+v: %v, with %d open files", x, err, *open)
		}
	}
}

func TestOneTransferAtATime(t *testing.T) {
	s, _ := sourceOf(t, 0, 0)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := s.Open(ended, &peerpb.DataRequest{Applied: 100}); err == nil {
		t.Fatal("the file was opened before it had the entry")
	}
	for range 2 {
		file, err := s.Open(t.Context(), new(peerpb.DataRequest))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.Open(t.Context(), new(peerpb.DataRequest)); status.Code(err) != codes.Unavailable {
			t.Errorf("a second transfer: %v", err)
		}
		if err := file.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// A source that lags must neither keep the asking member from another source, nor stay busy.
func TestLaggingSourceGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, open := sourceOf(t, 0, 0)
		ctx, cancel := context.WithTimeout(t.Context(), catchUpTime+time.Second)
		defer cancel()
		begin := time.Now()
		if _, err := s.Open(ctx, &peerpb.DataRequest{Applied: 100}); status.Code(err) != codes.Unavailable || time.Since(begin) != catchUpTime || *open != 0 {
			t.Errorf("%v after %v, with %d open files", err, time.Since(begin), *open)
		}
		if _, err := s.Open(ctx, new(peerpb.DataRequest)); err != nil {
			t.Errorf("the next transfer: %v", err)
		}
	})
}

func TestVotersDoNotWaitForLearners(t *testing.T) {
	s, _ := sourceOf(t, 0, 0)
	for i, x := range []struct {
		learner bool
		want    codes.Code
	}{{true, codes.OK}, {true, codes.Unavailable}, {false, codes.OK}, {false, codes.Unavailable}} {
		if _, err := s.Open(t.Context(), &peerpb.DataRequest{Learner: x.learner}); status.Code(err) != x.want {
			t.Errorf("request %d: %v", i, err)
		}
	}
}

// A transfer of damaged data would fail at its end, and keep the asking member from a sound source until then.
func TestDamagedDataAreNotSent(t *testing.T) {
	s, open := sourceOf(t, 0, 0)
	_ = s.Data.File().(*backend.Backend).Damaged(backend.ErrChanged) // returns it
	if _, err := s.Open(t.Context(), &peerpb.DataRequest{Damaged: true}); status.Code(err) != codes.Unavailable || *open != 0 {
		t.Errorf("%v, with %d open files", err, *open)
	}
}
