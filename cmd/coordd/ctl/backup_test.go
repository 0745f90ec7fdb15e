package ctl

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// A voter or a learner that is cut off saves no backups, but one unconfirmed file with its last data.
func TestBackupsOfCutOffMember(t *testing.T) {
	testenv.SkipLong(t)
	for _, name := range []string{"m3", "learner"} {
		t.Run(name, func(t *testing.T) {
			inLab(t, func(l *lab) {
				flags := func(c *embed.Config) {
					c.Heartbeat, c.ElectionTimeout = 500*time.Millisecond, 2500*time.Millisecond // fewer ticks
					if c.Name == name {
						c.Backup.Dir, c.Backup.Interval, c.Backup.Keep = l.path("backups"), time.Minute, 1
					}
					if c.Name == "learner" {
						c.ClusterState = "existing"
					}
				}
				files := func(pattern string, want int) []string {
					l.t.Helper()
					found, err := filepath.Glob(filepath.Join(l.path("backups"), pattern))
					must.OK(l.t, err)
					if len(found) != want {
						l.t.Fatalf("want %d files %s, got %q", want, pattern, found)
					}
					return found
				}
				sever := func(cut bool) {
					for other := range l.nodes {
						l.sever(name, other, cut)
					}
				}
				l.flags = flags
				l.found("m1", "m2", "m3")
				if name == "learner" {
					l.want("member add learner --learner --peer-urls http://learner:2380", 0)
					l.start(name, "m1", "m2", "m3", name)
					l.settle()
				}
				before := files("*.db", 1)[0]
				l.write(3, 1, time.Second)
				sever(true)
				l.wait(150 * time.Second)
				if now := files("*.db", 1)[0]; now != before {
					l.t.Errorf("%s has replaced %s", now, before)
				}
				l.want("snapshot verify "+files("*-4.db.unconfirmed", 1)[0], 0)
				l.want("doctor --details --endpoints "+name+":2379", 1, "cannot confirm with a quorum")
				l.write(2, 1, time.Second)
				sever(false)
				l.wait(90 * time.Second)
				files("*-6.db", 1)
				files("*", 1)
			})
		})
	}
}
