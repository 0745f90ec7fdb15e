package ctl

import (
	"os"
	"strings"
	"testing"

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
