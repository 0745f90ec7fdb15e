package integrity

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/pace"
	"github.com/coordd/coordd/server/applyloop"
)

// A member that has read all rows at its start scrubs them a day later. Otherwise it does so at once.
func TestFirstScrub(t *testing.T) {
	for saved, want := range map[bool]time.Duration{true: 0, false: time.Hour} {
		m := machineOf(t, 3, 1)
		txn := m.KV.Begin()
		txn.Put([]byte("k"), bytes.Repeat([]byte("some value"), 500), 0)
		txn.End()
		m.Publish()
		if image := m.KV.IndexToSave(0); saved {
			must.OK(t, image.Write(t.Context()))
			image.Mark()
		}
		must.OK(t, errors.Join(m.Commit(true), m.Close()))
		m, err := apply.Open(m.Backend.Path(), apply.Options{Backend: backend.Options{Member: 1, CheckRow: mvcc.CheckRow}})
		must.OK(t, err)
		t.Cleanup(func() { _ = m.Close() })
		changeFile(t, m.Backend.Path(), "some value", "none value")
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			s := &Scrubber{Data: applyloop.NewState(m, 1), Intervals: ScrubIntervals{Scrub: time.Hour}, Pacer: new(pace.Pacer), Logger: zap.NewNop()}
			go func() { _ = s.Run(ctx) }()
			if want > 0 {
				time.Sleep(want - time.Minute)
				if err := s.Data.Damage(); err != nil {
					t.Errorf("the file was scrubbed early: %v", err)
				}
			}
			time.Sleep(2 * time.Minute)
			if s.Data.Damage() == nil || s.Data.Trusted() == nil {
				t.Errorf("with a saved index %v, the damage is unknown after %v", saved, want)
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
