package scrub

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/internal/disk/pace"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/server/internal/replica"
)

// If the cluster cannot decide about the damage of a member, the log names what the operator can do, once.
func TestDamageWithoutDecision(t *testing.T) {
	m := machineOf(t, 3, 1)
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.ErrorLevel)
		calls := 0
		propose := func(context.Context, *requestpb.InternalRaftRequest) (any, error) {
			calls++
			return nil, errs.ErrTimeout
		}
		s := &Scrubber{Data: replica.NewState(m, 1), Logger: zap.New(core), Propose: propose}
		s.Data.Suspect(&replica.Damage{File: m.Backend, Err: backend.ErrChanged})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := s.Run(ctx); err != nil {
			t.Error(err)
		}
		if s.Data.Trusted() == nil || calls < 30 {
			t.Errorf("the member serves wrong data, or has stopped to report them after %d calls", calls)
		}
		if all := logs.All(); len(all) != 1 || !strings.Contains(all[0].Message, "members are down, start them") {
			t.Errorf("the log contains %+v", all)
		}
	})
}

// A member that cannot apply entries any more ends if the cluster decides that nobody can replace its data.
func TestStoppedWithoutMajority(t *testing.T) {
	m := machineOf(t, 3, 1)
	synctest.Test(t, func(t *testing.T) {
		s := &Scrubber{Data: replica.NewState(m, 1), Logger: zap.NewNop()}
		s.Propose = func(context.Context, *requestpb.InternalRaftRequest) (any, error) { return nil, nil } // no alarm
		unreadable := errors.New("row 1 cannot be read")
		s.Data.Suspect(&replica.Damage{File: m.Backend, Err: unreadable, Stopped: true})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := s.Run(ctx); !errors.Is(err, unreadable) || !strings.Contains(err.Error(), "backup") || s.Data.Trusted() == nil {
			t.Errorf("the member ends with %v, trusted: %v", err, s.Data.Trusted())
		}
	})
}

// A member that has found damage stops to serve only if others can replace its data. When the disk can be read again,
// the member reports no damage.
func TestWhoServesDamage(t *testing.T) {
	for _, x := range []struct {
		voters int
		self   uint64 // a learner if it is greater than voters
		serves bool
	}{{1, 1, true}, {2, 1, true}, {3, 1, false}, {1, 2, false}, {2, 3, false}, {3, 4, false}} {
		m := machineOf(t, x.voters, x.self)
		s := &Scrubber{Data: replica.NewState(m, x.self), Pacer: new(pace.Pacer), Logger: zap.NewNop()}
		s.Propose = func(context.Context, *requestpb.InternalRaftRequest) (any, error) {
			if serves := s.Data.Trusted() == nil; serves != x.serves {
				t.Errorf("member %d of %d voters serves its data before the cluster decides: %v", x.self, x.voters, serves)
			}
			return nil, nil // no alarm
		}
		scrub := func() {
			if err := s.Scrub(t.Context(), m.Backend); err != nil {
				t.Error(err)
			}
		}
		file := m.Backend.Path()
		changeFile(t, file, "http://m1:1", "http://m1:2")
		scrub()
		if s.Data.Trusted() != nil || s.Unrepaired() == nil {
			t.Errorf("member %d of %d voters cannot be repaired: %v, %v", x.self, x.voters, s.Data.Trusted(), s.Unrepaired())
		}
		changeFile(t, file, "http://m1:2", "http://m1:1")
		if scrub(); s.Unrepaired() != nil {
			t.Errorf("the damage has vanished: %v", s.Unrepaired())
		}
	}
}

// A member scrubs its own file after the start. It has just read that of another member, so that one waits its turn.
func TestFirstScrub(t *testing.T) {
	for self, want := range map[uint64]time.Duration{1: 0, 2: time.Hour} {
		m := machineOf(t, 3, 1)
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
		m, err := apply.Open(m.Backend.Path(), apply.Options{Backend: backend.Options{Member: self}})
		if err == nil {
			err = m.Backend.Commit(backend.Position{Index: 2, Term: 1}, true) // stores the checksum
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = m.Close() })
		changeFile(t, m.Backend.Path(), "http://m1:1", "http://m1:2")
		synctest.Test(t, func(t *testing.T) {
			ctx, found := context.WithTimeout(t.Context(), 2*time.Hour)
			defer found()
			s := &Scrubber{Data: replica.NewState(m, self), Intervals: Intervals{Scrub: time.Hour}, Pacer: new(pace.Pacer), Logger: zap.NewNop()}
			s.Propose = func(context.Context, *requestpb.InternalRaftRequest) (any, error) {
				found()
				return nil, nil
			}
			begin := time.Now()
			if err := s.Run(ctx); err != nil || time.Since(begin) != want {
				t.Errorf("member %d found the damage after %v, want %v: %v", self, time.Since(begin), want, err)
			}
		})
	}
}

// machineOf returns the machine of a member of a cluster with a number of voters. It is a learner if its id is greater.
func machineOf(t *testing.T, voters int, self uint64) *apply.Machine {
	m, err := apply.Open(filepath.Join(t.TempDir(), "db"), apply.Options{Backend: backend.Options{Member: self}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() }) // the files are deleted
	var members []member.Member
	for id := range max(member.ID(voters), member.ID(self)) {
		x := member.Member{ID: id + 1, PeerURLs: []string{fmt.Sprintf("http://m%d:1", id+1)}, IsLearner: int(id) >= voters}
		members = append(members, x)
	}
	if err := m.Found(1, 1, members, false); err != nil {
		t.Fatal(err)
	}
	return m
}

// changeFile replaces a text in a file by another one of the same length, in place.
func changeFile(t *testing.T, path, before, after string) {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.Write(bytes.ReplaceAll(data, []byte(before), []byte(after)))
	if err = errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
}
