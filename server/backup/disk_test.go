package backup

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"
)

// An operation that hangs is abandoned. No other one begins before it has ended.
func TestHangingOperation(t *testing.T) {
	for name, x := range map[string]struct{ stop, want time.Duration }{
		"running":               {time.Hour, time.Minute},
		"stopped at once":       {time.Millisecond, 3 * time.Second},
		"stopped during a hang": {20500 * time.Millisecond, 21 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d, responds, begin := newDisk("/backups"), make(chan struct{}), time.Now()
				ctx, cancel := context.WithTimeout(t.Context(), x.stop)
				defer cancel()
				var abandoned error
				err := d.do(ctx, func(op *operation) error {
					<-responds
					_, abandoned = input{op, strings.NewReader("data")}.Read(make([]byte, 1))
					return nil
				})
				if took := time.Since(begin); err == nil || !strings.Contains(err.Error(), "/backups hangs") || took != x.want {
					t.Errorf("%v after %v", err, took)
				}
				calls := 0
				count := func(*operation) error { calls++; return nil }
				if err := d.do(t.Context(), count); err == nil || calls != 0 {
					t.Errorf("during the hang: %d calls, %v", calls, err)
				}
				close(responds)
				synctest.Wait()
				if err := d.do(t.Context(), count); err != nil || calls != 1 || abandoned == nil {
					t.Errorf("after the hang: %d calls, %v; the abandoned operation got %v", calls, err, abandoned)
				}
			})
		})
	}
}

// slow is a reader and writer that waits in each call.
type slow time.Duration

func (s slow) Read([]byte) (int, error) {
	time.Sleep(time.Duration(s))
	return 0, io.EOF
}

func (s slow) Write(p []byte) (int, error) {
	time.Sleep(time.Duration(s))
	return len(p), nil
}

// Neither a slow disk nor a wait for the data is a hang.
func TestSlowOperation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		data := io.MultiReader(slow(time.Hour), iotest.OneByteReader(strings.NewReader("some data")))
		err := newDisk("/backups").do(t.Context(), func(op *operation) error {
			_, err := io.Copy(slow(50*time.Second), input{op, data})
			return err
		})
		if err != nil {
			t.Error(err)
		}
	})
}

// A directory that cannot be read at the start does not count as empty, so its files are still rotated.
func TestUnreadableAtStart(t *testing.T) {
	o, away := newOptions(t, filepath.Join(t.TempDir(), "backups")), filepath.Join(t.TempDir(), "away")
	o.Keep = 1
	synctest.Test(t, func(t *testing.T) {
		must := func(err error) {
			if err != nil {
				t.Error(err)
			}
		}
		runFor(t, o, time.Minute)
		must(os.Rename(o.Dir, away))
		must(os.WriteFile(o.Dir, nil, 0o600))
		time.AfterFunc(time.Minute, func() {
			must(os.Remove(o.Dir))
			must(os.Rename(away, o.Dir))
		})
		o.Data = Data{Ledger: filepath.Join(t.TempDir(), "ledger"), Revision: 42}
		runFor(t, o, time.Hour)
		equal(t, names(t, o.Dir), "m1-c1-20000101T010000Z-42.db")
	})
}
