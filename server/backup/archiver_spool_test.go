package backup

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/clock"
)

// crowded is a member whose disk the test fills.
type crowded struct {
	ArchiveMember
	pinned, room atomic.Int64
}

func (m *crowded) Space() (pinned, room int64) { return m.pinned.Load(), m.room.Load() }

func (*crowded) DataBytes() int64 { return 20 << 20 }

// slowStore calls meanwhile during each upload, which takes ten seconds.
type slowStore struct {
	archive.Store
	meanwhile func()
}

func (s *slowStore) Put(ctx context.Context, name string, data io.Reader, size int64) error {
	if s.meanwhile(); !clock.SleepOrWake(ctx, 10*time.Second, nil) {
		return ctx.Err()
	}
	return s.Store.Put(ctx, name, data, size)
}

func TestSlowUploadLeavesTheDiskToWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, m, open := t.TempDir(), new(crowded), false
		data, err := backend.Open(filepath.Join(dir, "db"), backend.Options{OnSnapshot: func(time.Duration) { open = false }})
		must.OK(t, err)
		defer data.Close()
		a, err := archive.Access{URL: t.TempDir()}.Open(nil)
		must.OK(t, err)
		store := &slowStore{Store: a.Store}
		a.Store = store
		s := &session{Archiver: NewArchiver(ArchiveOptions{Archive: a, Member: m, DataDir: dir, Limits: data.Limits()})}
		for i, step := range []struct {
			room, pinned, roomLeft int64 // in MiB
			streams                bool
			want                   error
		}{
			{1000, 30, 970, true, nil},
			{100, 30, 70, true, errPinned},
			{100, 0, 70, false, nil},
			{100, 0, -1, false, errNoRoom},
			{1000, 100, 900, true, errPinned},
			{0, 0, 0, false, errNoRoom},
			{0, 0, 0, true, nil},
		} {
			m.pinned.Store(0)
			m.room.Store(step.room << 20)
			store.meanwhile = func() {
				m.pinned.Store(step.pinned << 20)
				if m.room.Store(step.roomLeft << 20); open != step.streams {
					t.Errorf("step %d: the image is open: %t", i, open)
				}
			}
			image, err := data.Snapshot()
			must.OK(t, err)
			open = true
			var want, got bytes.Buffer
			_, err = image.WriteTo(&want)
			must.OK(t, err)
			ready := func(ctx context.Context) error {
				if i%2 == 0 { // the logs lag, too
					store.meanwhile()
					if clock.SleepOrWake(ctx, time.Second, nil) && step.want != nil {
						t.Errorf("step %d: the wait for the logs is not limited", i)
					}
				}
				return ctx.Err()
			}
			b := archive.Snapshot{Revision: int64(i)}
			if err := s.upload(t.Context(), b, image, ready); !errors.Is(err, step.want) {
				t.Errorf("step %d: got %v, want %v", i, err, step.want)
			}
			must.OK(t, image.Close())
			err = a.ReadSnapshot(t.Context(), b, func(int64) (io.Writer, error) { return &got, nil })
			if stored := err == nil && bytes.Equal(got.Bytes(), want.Bytes()); stored != (step.want == nil) {
				t.Errorf("step %d: stored: %t (%v)", i, stored, err)
			}
			if _, err := os.Stat(filepath.Join(dir, spoolName)); err == nil {
				t.Errorf("step %d has left its copy", i)
			}
		}
	})
}
