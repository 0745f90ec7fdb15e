package backup

import (
	"context"
	"errors"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/raftnode"
)

// borrower has applied entry 5, but can only borrow it. Its network returns during CatchUp if heals is set.
type borrower struct {
	ArchiveMember
	heals, connected bool
}

func (*borrower) AppliedIndex() uint64                            { return 5 }
func (*borrower) Hold(context.Context, uint64) error              { return nil }
func (*borrower) ChecksumWindows(uint64) []archive.ChecksumWindow { return nil }

func (b *borrower) CatchUp(context.Context) error {
	if b.connected = b.heals; !b.connected {
		return errors.New("no leader")
	}
	return nil
}

func (b *borrower) ReadApplied(_ context.Context, from, _ uint64) ([]*raftpb.Entry, error) {
	if !b.connected {
		return nil, raftnode.ErrGone
	}
	return []*raftpb.Entry{{Index: &from, Term: new(uint64(2)), Data: []byte("entry")}}, nil
}

// noCopy is the place of a cluster that is no copy.
type noCopy struct{ ArchivePlace }

func (noCopy) Copy() *archive.Copy { return nil }

func TestCutOffLeaderLeavesNoGap(t *testing.T) {
	m, store := new(borrower), must.Get(archive.Access{URL: t.TempDir()}.Open(nil))(t)
	a := NewArchiver(ArchiveOptions{
		Archive: store,
		Member:  m,
		Place:   noCopy{},
		Logger:  zap.NewNop(),
	})
	s := &session{Archiver: a, origin: 7}
	s.end = archive.Position{Origin: 7, Index: 4, Print: 1}
	if err := s.writeLog(t.Context()); err == nil || !s.gap.IsZero() {
		t.Fatalf("while it is cut off: %v, with a gap at %v", err, s.gap)
	}
	m.heals = true
	if err := s.writeLog(t.Context()); err != nil || !s.gap.IsZero() || s.end.Index != 5 {
		t.Errorf("afterwards: %v, with a gap at %v and the end %v", err, s.gap, s.end)
	}
}

// slowApplier is a leader that has committed entry 6, and applied entry 5.
type slowApplier struct{ borrower }

func (*slowApplier) CommitIndex() uint64 { return 6 }
func (*slowApplier) Votes() bool         { return true }

// A follower may have acknowledged the entry.
func TestCommittedEntryThatLeaderHasNotAppliedIsMissing(t *testing.T) {
	store := must.Get(archive.Access{URL: t.TempDir()}.Open(nil))(t)
	a := NewArchiver(ArchiveOptions{Archive: store, Member: new(slowApplier), Logger: zap.NewNop()})
	a.session = &session{Archiver: a, complete: time.Now(), progress: progress{snapshot: new(archive.Snapshot)}}
	for seen, want := range map[uint64]bool{5: true, 6: false} {
		a.session.seen = seen
		if behind := a.Report().BehindMs > 0; behind != want {
			t.Errorf("with the entries up to %d, the archive is behind: %t", seen, behind)
		}
	}
}
