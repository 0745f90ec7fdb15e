package ctl

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/vfs"
)

// These tests produce the findings about disks on small file systems, and remove them by their advice.

// fill writes a file that leaves some bytes of a disk free, and returns its path.
func (l *lab) fill(disk string, left int64) string {
	l.t.Helper()
	path, size := filepath.Join(disk, "other"), int64(0)
	for range 2 { // the first time, the member frees a part of its WAL
		free, _, err := vfs.DiskSize(disk)
		must.OK(l.t, err)
		size += free - left
		must.OK(l.t, os.WriteFile(path, make([]byte, size), 0o600))
		l.settle()
	}
	return path
}

func TestDoctorSmallDisk(t *testing.T) {
	testenv.SkipLong(t)
	if !testenv.InsideMountNamespace(t) {
		return
	}
	disk := testenv.SmallMount(t, 64<<20)
	inLab(t, func(l *lab) {
		quota, backups := int64(1<<30), filepath.Join(disk, "backups")
		l.flags = func(c *embed.Config) { c.Dir, c.QuotaBytes, c.Backup.Dir = filepath.Join(disk, "m1"), quota, backups }
		l.found("m1")
		quota, backups = l.advisedQuota(l.findings("", "disk-below-quota", "backup-on-data-disk")[0]), l.path("backups")
		l.restartAlone(l.flags)
		l.want("doctor", 0, "No findings.")

		other := l.fill(disk, 5<<20)
		l.advised(l.findings("", "disk-low")[0], `(df -h \S+/m1)`)
		must.OK(l.t, os.Remove(other))
		l.settle()
		l.want("doctor", 0, "No findings.")
	})
}

// Other files fill the disk, and later the history does.
func TestDoctorFullDisk(t *testing.T) {
	testenv.SkipLong(t)
	if !testenv.InsideMountNamespace(t) {
		return
	}
	disk := testenv.SmallMount(t, 96<<20)
	inLab(t, func(l *lab) {
		l.flags = func(c *embed.Config) {
			c.Dir, c.QuotaBytes, c.AutoCompactionRetention = filepath.Join(disk, "m1"), -1, "1h"
		}
		l.found("m1")
		l.write(10, 1<<20, time.Second)
		other := l.fill(disk, 8<<20)
		l.findings("", "disk-full")
		l.want("put k v", 1, "space")
		must.OK(l.t, os.Remove(other))
		l.settle()
		l.findings("")

		for code := 0; code == 0; l.wait(time.Second) {
			_, code = l.run("put app/config/key " + strings.Repeat("v", 1<<20))
		}
		full := l.findings("", "disk-full")[0]
		l.follow(full, "snapshot save")
		l.follow(full, "coordd compaction")
		l.settle()
		l.findings("")
		l.want("put k v", 0)
	})
}
