package ctl

import (
	"archive/zip"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/spelling"
)

// writeByMinute puts k/a with the values 1 to 3, a minute apart, and returns the times as they are printed.
func (l *lab) writeByMinute() (times []string) {
	for i := range 3 {
		times = append(times, time.Now().Format(spelling.TimeLayout))
		l.want(fmt.Sprint("put k/a ", i+1), 0)
		l.wait(time.Minute)
	}
	return times
}

func TestCommandsByTime(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.found("m1", "m2", "m3")
		times := l.writeByMinute()
		l.restart(func(*embed.Config) {})
		first, _ := spelling.Time(times[0], time.Now())
		after := func(d time.Duration) string { return first.Add(d).Format(time.RFC3339) }

		l.want("history k/a --keys-only", 0, times[0]+" revision 2 created k/a", times[2]+" revision 4 updated k/a")
		l.want("history k/a -w json", 0, `"time":"`+first.UTC().Format("2006-01-02T15:04:05"))
		if out := l.want("history k/a --since "+after(time.Minute)+" --until "+after(time.Minute), 0, "revision 3 "); strings.Count(out, "k/a") != 1 {
			l.t.Error(out)
		}
		day := first.Format(time.DateOnly)
		l.want("history k/a --since "+day+" --until "+day, 0, day+" 23:59:59", "revision 4 ")
		l.want("history k/a --since now", 0, "No versions in that period")
		l.want("get k/a --at "+after(90*time.Second), 0, "is revision 3. k/a 2")
		l.want("get k/a --at "+after(time.Minute), 0, "is revision 2. k/a 1") // the time that history shows is before the change
		l.want("get k/a --count-only -w fields --at 1h", 0, "is revision 1.", `"Count" : 0`)
		l.want("get k/a -w json --since now", 0, `},"count":1}`) // the count includes the keys that are left out
		l.want("get k/a --since 1h --until now", 0, "k/a 3")

		l.want("snapshot save "+l.path("backup.db"), 0)
		if out := l.want("revert k/a --yes --at "+after(time.Minute), 0, "--rev=2", "Reverted 1 key."); strings.Contains(out, "--at=") {
			l.t.Error(out)
		}
		l.want("get k/a --at now", 0, "is revision 5.")
		l.want("revert k/a --yes --at 1h", cli.ExitFailed, "before the first change", "would delete")
		l.want("revert k/a --yes --at 1h --only-missing", cli.ExitFailed, "before the first change", "no keys to bring")
		l.want("compaction 5", 0)
		l.want("history k/a --since 1h", 0, "all versions that are left", "revision 5 ")
		l.want("revert k/a --yes --at "+after(90*time.Second), cli.ExitFailed, "does not reach back", "up to revision 5", "--at=2000-", "--from-snapshot=FILE")
		l.want("revert k/a --yes --from-snapshot "+l.path("backup.db")+" --at "+after(90*time.Second), 0, "is revision 3.")
		l.want("get k/a", 0, "k/a 2")
		l.want("revert k/a --dry-run --at now --from-snapshot "+l.path("backup.db"), 0, "the snapshot ends with a change of "+times[2])

		for line, want := range map[string]string{
			"get k --at 1h --rev 2": "exclude each other", "revert k --yes --at 1h --rev 2": "exclude each other", "watch k --since 1h --rev 2": "exclude each other",
			"history k --since 1h --until 2h": "is before --since", "get k --at 2100-01-01": "in the future", "get k --at 4711": "could be a revision",
			"get k --at 1999-12-30T14:05 EST": "in quotes", "history k --since 1999-12-30 --until 1999-12-29": "is before --since",
			"get k --at 20s ago": "in quotes", "history --since 1999-12-31 14:05 k": "in quotes", "watch k --since yesterday 14:05 -- true": "in quotes",
		} {
			l.want(line, cli.ExitArguments, want)
		}
	})
}

func TestWatchWithTimes(t *testing.T) {
	inLab(t, func(l *lab) {
		l.found("m1")
		times := l.writeByMinute()
		// The command for the first event is missing, which ends the watch.
		l.want("watch k/a --times --since 150s -- "+l.path("missing"), cli.ExitIO, "is revision 3.", "PUT "+times[1]+" k/a 2")
		l.want("watch k/a --times --rev 4 -w json -- "+l.path("missing"), cli.ExitIO, `"Times":[{"time":"`)
	})
}

func TestTimesBelowTheirLevel(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.flags = func(c *embed.Config) { c.MaxFormatLevel = 3 }
		l.found("m1")
		l.writeByMinute()
		l.want("history k/a --keys-only --limit 2", 0, "version 2 revision 4")
		l.want("get k/a --at 1m", cli.ExitFailed, "records no times")
		l.want("watch k/a --times", cli.ExitFailed, "omit --times")

		l.stop("m1")
		l.flags = func(*embed.Config) {}
		l.found("m1")
		l.want("get k/a --at 1m", cli.ExitFailed, "no change has a time yet")
		l.want("put k/a 4", 0)
		l.want("history k/a --keys-only", 0, "before "+time.Now().Add(time.Second).Format(spelling.TimeLayout)+" revision 2 ")
		l.want("get k/a --at 1m", cli.ExitFailed, "the times begin with revision 5")
	})
}

// A holder that has waited has the lock since the hand-over.
func TestLockHeldSince(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.found("m1")
		var keys []string
		begin := time.Now()
		for range 2 {
			lease := strings.Fields(l.want("lease grant 3600", 0))[1]
			keys = append(keys, "job/"+strings.TrimLeft(lease, "0"))
			l.want("put "+keys[len(keys)-1]+" v --lease "+lease, 0)
			l.writeByMinute()
		}
		l.want("locks", 0, "since "+begin.Format(spelling.TimeLayout)+" waiter")
		handed := time.Now()
		l.want("del "+keys[0], 0)
		l.writeByMinute()
		l.want("locks", 0, "since "+handed.Format(spelling.TimeLayout))
		l.want("compaction 13", 0)
		l.want("locks", 0, "since before ")
	})
}

func TestCommandsReadArchives(t *testing.T) {
	tl := newTool(t)
	plain, packed := filepath.Join(tl.dir, "backup.db"), filepath.Join(tl.dir, "backup.zip")
	for _, line := range []string{"put k 1", "snapshot save " + plain, "put k 2"} {
		tl.expect(line, 0)
	}
	data, err := os.ReadFile(plain)
	must.OK(t, err)
	pack := func() {
		var b strings.Builder
		z := zip.NewWriter(&b)
		w, err := z.Create("backup/snapshot")
		must.OK(t, err)
		_, err = w.Write(data)
		must.OK(t, err)
		must.OK(t, z.Close())
		must.OK(t, os.WriteFile(packed, []byte(b.String()), 0o600))
	}
	pack()
	tl.expect("snapshot status "+packed, 0, tl.expect("snapshot status "+plain, 0))
	tl.expect("hashkv "+packed, 0, tl.expect("hashkv "+plain, 0))
	tl.expect("snapshot verify "+packed, 0, packed+" is correct")
	tl.expect("check data "+packed, 0, packed+" is correct")
	tl.expect("snapshot convert "+packed+" "+plain+".etcd --for-etcd 3.7", 0)
	tl.expect("revert k --yes --from-snapshot "+packed, 0, "Reverted 1 key.")
	ids, _, _ := strings.Cut(tl.expect("snapshot restore "+plain+" --data-dir "+plain+".a", 0), " to ")
	tl.expect("snapshot restore "+packed+" --data-dir "+plain+".b", 0, ids) // founders may have either form

	data[len(data)-1]++
	pack()
	tl.expect("snapshot restore "+packed+" --data-dir "+plain+".c", cli.ExitFailed, "snapshot "+packed+" is damaged")
}

func TestRoleForBackups(t *testing.T) {
	tl := newTool(t)
	for _, line := range []string{
		"user add root:secret", "user add cron:secret", "user add ann:secret", "role add coordd:backup", "user grant-role cron coordd:backup", "auth enable",
	} {
		tl.expect(line, 0)
	}
	save := "snapshot save " + filepath.Join(tl.dir, "backup.db")
	tl.expect(save+" --user ann:secret", cli.ExitFailed, "permission denied")
	tl.expect(save+" --user cron:secret", 0)
	tl.expect(save+" --user cron:secret --for-etcd 3.7", 0)
	for _, line := range []string{"put k v", "compaction 1", "user add eve:secret", "defrag", "member remove 1"} {
		tl.expect(line+" --user cron:secret", cli.ExitFailed, "permission denied")
	}
	tl.expect("role delete coordd:backup --user root:secret", 0)
	tl.expect(save+" --user cron:secret", cli.ExitFailed, "permission denied")
}
