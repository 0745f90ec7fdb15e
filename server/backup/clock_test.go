package backup

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/mvcc/backend"
)

// A boot with a wrong clock costs no backup, and afterwards the files go in the order in which they were saved.
func TestBootWithWrongClock(t *testing.T) {
	const year = 365 * 24 * time.Hour
	for name, wrong := range map[string]time.Duration{"ahead": 16 * year, "behind": 0} {
		for _, losesLedger := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", loses the ledger: ", losesLedger), func(t *testing.T) {
				o := newOptions(t, t.TempDir())
				core, log := observer.New(zap.WarnLevel)
				o.Logger, o.Data = zap.New(core), Data{Ledger: filepath.Join(t.TempDir(), "ledger"), Revision: 100}
				snapshot, saved := o.Snapshot, int64(0)
				o.Snapshot = func(ctx context.Context) (*backend.Snapshot, int64, error) {
					image, _, err := snapshot(ctx)
					saved++
					return image, saved, err
				}
				// boot saves some backups, and checks the revisions of the remaining files and the warnings so far.
				boot := func(clock time.Duration, backups, warnings int, want ...string) {
					synctest.Test(t, func(t *testing.T) {
						time.Sleep(clock)
						runFor(t, o, time.Duration(backups)*o.Interval-time.Minute)
					})
					var got []string
					for _, name := range names(t, o.Dir) {
						got = append(got, strings.TrimSuffix(name[strings.LastIndex(name, "-")+1:], suffix))
					}
					slices.Sort(got)
					if equal(t, got, want...); log.Len() != warnings {
						t.Errorf("got the warnings %v, want %d", log.All(), warnings)
					}
				}
				boot(8*year, 3, 0, "1", "2", "3")
				boot(wrong, 1, 1, "1", "2", "3", "4")
				if losesLedger {
					must.OK(t, os.Remove(o.Data.Ledger))
				}
				boot(8*year+3*time.Hour, 2, 2, "4", "5", "6")
			})
		}
	}
}
