package ctl

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/doctor"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestDoctorSpace(t *testing.T) {
	inLab(t, func(l *lab) {
		l.flags = func(c *embed.Config) { c.QuotaBytes = 4 << 20 }
		l.found("m1")
		l.write(12, 100<<10, time.Second)
		if f := l.findings("", "history-grows")[0]; f.Severity != "advice" || !strings.Contains(f.Seen, "reach the quota in") {
			l.t.Error(f)
		}
		l.write(21, 100<<10, time.Second)
		l.findings("", "quota-near", "history-grows")
		for code := 0; code == 0; l.wait(time.Second) {
			_, code = l.run("put app/config/key " + strings.Repeat("v", 100<<10))
		}
		l.want("status", 2, "Alarms: NOSPACE on m1")
		out, _ := l.run("doctor")
		i := strings.Index(out, "coordd compaction --now")
		cause := strings.Contains(l.findings("", "alarm-nospace", "history-grows")[0].Means, "--auto-compaction-retention")
		if !strings.HasPrefix(out, "BROKEN: alarm-nospace") || i < 0 || !cause ||
			strings.Index(out, "--quota-backend-bytes") < i {
			l.t.Fatal(out)
		}
		l.want(strings.SplitN(out[i:], "\n", 2)[0], 0)
		l.settle()
		l.findings("")
	})
}

// Both kinds of advice work against a history that grows, and against data near the quota.
func TestDoctorHistory(t *testing.T) {
	testenv.SkipLong(t)
	for _, compact := range []bool{false, true} {
		t.Run(fmt.Sprint("compact ", compact), func(t *testing.T) {
			inLab(t, func(l *lab) {
				l.flags = func(c *embed.Config) { c.QuotaBytes = 4 << 20 }
				l.found("m1")
				l.write(33, 100<<10, time.Second)
				found := l.findings("", "quota-near", "history-grows")
				if compact {
					l.follow(found[1], "snapshot save")
					l.follow(found[1], "coordd compaction")
				} else {
					l.restartAlone(func(c *embed.Config) {
						c.QuotaBytes, c.AutoCompactionRetention = l.advisedQuota(found[0]), l.advised(found[1], `--auto-compaction-retention (\w+)`)
					})
				}
				l.write(15, 100<<10, time.Second)
				l.findings("")
			})
		})
	}
}

// restartAlone starts the only member again, with other flags.
func (l *lab) restartAlone(flags func(*embed.Config)) {
	l.stop("m1")
	l.flags = flags
	l.found("m1")
}

// advisedQuota returns the quota in the advice of a finding.
func (l *lab) advisedQuota(f doctor.Finding) int64 {
	quota, err := strconv.ParseInt(l.advised(f, `--quota-backend-bytes (\d+)`), 10, 64)
	must.OK(l.t, err)
	return quota
}

func TestDoctorAlarm(t *testing.T) {
	inLab(t, func(l *lab) {
		l.found("m1")
		_, err := services.NewMaintenanceClient(l.nodes["m1"].Conn()).Alarm(l.t.Context(),
			&rpcpb.AlarmRequest{Action: rpcpb.AlarmRequest_ACTIVATE, Alarm: rpcpb.AlarmType_CORRUPT, MemberID: l.nodes["m1"].ID()})
		must.OK(l.t, err)
		l.follow(l.findings("", "alarm-corrupt")[0], "alarm disarm")
		l.findings("")
	})
}

func TestDoctorBackups(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		blocked := filepath.Join(l.dir, "backups")
		must.OK(l.t, os.WriteFile(blocked, nil, 0o600))
		// A first start would wait for the directory.
		l.found("m1")
		l.stop("m1")
		l.flags = func(c *embed.Config) { c.Backup.Dir, c.Backup.Interval = filepath.Join(blocked, "m1"), 10*time.Second }
		l.found("m1")
		l.findings("", "backup-fails")
		must.OK(l.t, os.Remove(blocked))
		l.settle()
		l.findings("", "backup-on-data-disk")
		l.want("status", 0, "s ago")

		must.OK(l.t, os.Rename(blocked, l.path("away")))
		must.OK(l.t, os.WriteFile(blocked, nil, 0o600))
		l.wait(3 * time.Minute)
		l.want("doctor", 1, "The newest backup of m1 is 3 minutes old. The last attempt has failed", "not a directory")
		must.OK(l.t, errors.Join(os.Remove(blocked), os.Rename(l.path("away"), blocked)))
		l.settle()
		l.findings("", "backup-on-data-disk")
	})
}

// A member that does not become ready makes no attempt to save a backup.
func TestDoctorOverdueBackup(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.flags = func(c *embed.Config) {
			c.Heartbeat, c.ElectionTimeout = 500*time.Millisecond, 2500*time.Millisecond // fewer ticks
			c.KeepPeerURLs = true                                                        // so m2 does not use the connection that m1 opens
			if c.Name == "m2" {
				c.Backup.Dir, c.Backup.Interval = l.path("backups"), time.Minute
			}
		}
		l.found("m1", "m2")
		l.wait(time.Minute)
		l.stop("m2")
		l.cutLink("m2", "m1", true)
		l.start("m2", "m1", "m2")
		l.wait(11 * time.Minute)
		l.findings("", "no-leader", "member-unreachable")
		l.wait(2 * time.Minute)
		l.advised(l.findings("", "no-leader", "member-unreachable", "backup-fails")[2], "(only after it has become ready)")
		l.cutLink("m2", "m1", false)
		l.wait(time.Minute)
		l.findings("", "even-voters", "backup-on-data-disk")
	})
}
