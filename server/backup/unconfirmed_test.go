package backup

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/snapshot"
)

// runFor calls Run for some time.
func runFor(t *testing.T, o Options, d time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	if err := Run(ctx, o); err != nil {
		t.Error(err)
	}
}

// Without a quorum, a member keeps its backups and its metric, and has at most one unconfirmed file.
func TestWithoutQuorum(t *testing.T) {
	const first = "m1-c1-20000101T000000Z-42.db"
	for name, x := range map[string]struct {
		applied func(minute uint64) uint64
		want    []string
	}{
		"nothing new": {func(uint64) uint64 { return 1 }, []string{first}},
		"cut off":     {func(m uint64) uint64 { return 1 + min(m, 30) }, []string{first, "m1-c1-20000101T010000Z-42.db.unconfirmed"}},
		"lagging":     {func(m uint64) uint64 { return 1 + m }, []string{first, "m1-c1-20000101T030000Z-42.db.unconfirmed"}},
	} {
		t.Run(name, func(t *testing.T) {
			o := newOptions(t, t.TempDir())
			o.Keep, o.Data.Ledger = 1, filepath.Join(t.TempDir(), "ledger")
			synctest.Test(t, func(t *testing.T) {
				begin := time.Now()
				o.CatchUp = func(context.Context) (_ uint64, err error) {
					minute := uint64(time.Since(begin).Minutes())
					if minute > 0 && minute < 215 {
						err = errors.New("no leader")
					}
					return x.applied(minute), err
				}
				runFor(t, o, 215*time.Minute)
				equal(t, names(t, o.Dir), x.want...)
				if err := snapshot.Verify(t.Context(), filepath.Join(o.Dir, x.want[len(x.want)-1]), nil); err != nil {
					t.Error(err)
				}
				if last, n := valueOf(t, o.Metrics.Last), valueOf(t, o.Metrics.Failures); last != float64(begin.Unix()) || n != 16 {
					t.Errorf("last success at %v, %v failures", last, n)
				}
				runFor(t, o, time.Minute) // the unconfirmed file does not delay the next backup
				equal(t, names(t, o.Dir), "m1-c1-20000101T033500Z-42.db")
			})
		})
	}
}

// A member with new data keeps the unconfirmed file of its predecessor.
func TestUnconfirmedFileIsNotAdopted(t *testing.T) {
	o := newOptions(t, t.TempDir())
	o.Keep, o.Data = 1, Data{Ledger: filepath.Join(t.TempDir(), "ledger"), Revision: 100}
	synctest.Test(t, func(t *testing.T) {
		alone := o
		alone.CatchUp = func(context.Context) (uint64, error) { return 1, errors.New("no leader") }
		runFor(t, alone, time.Minute)
		if err := os.Remove(o.Data.Ledger); err != nil {
			t.Fatal(err)
		}
		runFor(t, o, 90*time.Minute)
		equal(t, names(t, o.Dir), "m1-c1-20000101T000000Z-42.db.unconfirmed", "m1-c1-20000101T010100Z-42.db")
	})
}
