package ctl

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
)

// The old disk is back after a restore. The steps lead to the later data, and overrule comes last.
func TestDoctorLateDisk(t *testing.T) {
	inLab(t, func(l *lab) {
		l.flags = func(c *embed.Config) { c.Archive.URL, c.Archive.Restore = l.path("archive"), true }
		must.OK(l.t, os.Mkdir(l.path("archive"), 0o700))
		for _, value := range []string{"first", "second"} {
			l.found("m1")
			l.settle()
			l.want("put k "+value, 0)
			l.settle()
			l.stop("m1")
			must.OK(l.t, os.Rename(l.path("m1"), l.path(value)))
		}
		must.OK(l.t, os.Rename(l.path("first"), l.path("m1")))
		l.found("m1")

		aside := l.findings("", "stands-aside")[0]
		if last := aside.Next[len(aside.Next)-1]; !strings.HasPrefix(last.Text, "Only if") || !strings.Contains(last.Command, "overrule") {
			l.t.Errorf("the last step is %q", last)
		}
		l.follow(aside, "backup list")
		l.advised(aside, "(start the members with empty data directories)")
		l.stop("m1")
		must.OK(l.t, os.Rename(l.path("m1"), l.path("first")))
		l.found("m1")
		l.settle()
		l.want("get k", 0, "second")
	})
}

// A member without a quorum sees a restore at another address. That may have been a drill, so the member only warns.
func TestDoctorLaterClusterElsewhere(t *testing.T) {
	inLab(t, func(l *lab) {
		l.flags = func(c *embed.Config) { c.Archive.URL = l.path("archive") }
		must.OK(l.t, os.Mkdir(l.path("archive"), 0o700))
		l.found("m1", "m2")
		l.want("put k old", 0)
		l.settle()
		l.stop("m2")
		l.settle()
		l.want("backup restore "+l.path("archive")+" --name m4 --initial-advertise-peer-urls http://m4:2380 --data-dir "+
			l.path("m4"), 0, "a cluster of one member")
		l.found("m4")
		l.settle()
		l.stop("m4")

		// A member that does not lead lists its archive once a minute.
		for begin := time.Now(); time.Since(begin) < time.Minute; {
			l.settle()
		}
		l.want("status", 1, "shows that a later cluster")
		l.want("doctor", 1, "Start no further old member", "coordd rejoin --data-dir "+l.path("m1"))
		l.start("m2")
		l.settle()
		l.want("get k", 0, "old")
	})
}
