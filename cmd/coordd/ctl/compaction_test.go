package ctl

import (
	"testing"
	"time"

	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestCompactionFindsItsRevision(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.found("m1")
		l.settle()
		for _, value := range []string{"a", "b", "c"} { // revisions 2 to 4
			l.want("put k "+value, 0)
			l.wait(time.Minute)
		}
		at := " --at " + time.Now().Add(-90*time.Second).Format(time.RFC3339)
		l.want("compaction"+at, 0, "compacted revision 3")
		l.want("compaction"+at, 0, "revision 3 is compacted already")
		l.want("get k --rev 3", 0, "k b")
		l.want("get k --rev 2", cli.ExitFailed, "compacted")

		l.want("compaction --now --physical", 0, "compacted revision 4")
		l.want("compaction --now", 0, "revision 4 is compacted already")
		l.want("compaction --now -w json", 0, `"revision":4`)
		l.want("compaction 4", cli.ExitFailed, "has been compacted")
		l.want("get k --rev 3", cli.ExitFailed, "compacted")

		l.want("compaction", cli.ExitArguments, "a revision, --now or --at")
		for _, flags := range []string{" 4 --now", " 4" + at, " --now" + at} {
			l.want("compaction"+flags, cli.ExitArguments, "only one")
		}
	})
}
