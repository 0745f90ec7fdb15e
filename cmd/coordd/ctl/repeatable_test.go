package ctl

import (
	"fmt"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

func TestAddRoot(t *testing.T) {
	inLab(t, func(l *lab) {
		l.found("m1")
		l.want("auth enable --add-root", 128, "needs --user root")
		l.want("auth enable --add-root --user alice:a", 128, "needs --user root")
		l.env["COORDD_PASSWORD"] = "first\n"
		l.want("auth enable --add-root --user root", 128, "line end")
		delete(l.env, "COORDD_PASSWORD")
		l.want("auth status", 0, "false")

		for range 2 {
			l.want("auth enable --add-root --user root:first", 0, "Authentication Enabled")
		}
		l.want("auth enable --add-root --user root:second", 1, "authentication failed")
		l.want("auth disable --user root:first", 0)

		l.want("auth enable --add-root --user root:second", 0, "Authentication Enabled")
		l.want("user list --user root:first", 1, "authentication failed")
		l.want("user list --user root:second", 0, "root")
	})
}

func TestRemoveIfExists(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.found("m1", "m2", "m3", "m4")
		for _, member := range []string{"m4", fmt.Sprintf("%x", l.nodes["m3"].ID())} {
			l.want("member remove --if-exists "+member, 0, "removed from")
			l.settle()
			l.want("member remove --if-exists "+member, 0, "has no member")
		}
		l.want("member remove m4", 128, "bad member ID")
		l.stop("m2")
		l.want("member remove --if-exists m4", 1) // m1 alone cannot know
	})
}

// A member that has never started has no name, so its peer URL identifies it.
func TestAddIfMissing(t *testing.T) {
	inLab(t, func(l *lab) {
		l.found("m1")
		l.want("member add m1 --if-missing --peer-urls http://moved:2380", 0, "is already in")
		l.want("member add m2 --if-missing --peer-urls http://m2:2380", 0, "added to")
		l.want("member add m2 --if-missing --peer-urls http://m2:2380", 0, "is already in")
		l.want("member remove --if-exists http://m2:2380", 0, "removed from")
		l.want("member remove --if-exists http://m2:2380", 0, "has no member")
	})
}
