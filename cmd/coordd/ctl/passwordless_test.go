package ctl

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestUsersWithoutPassword(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.found("m1")
		l.want("user add root --no-password", 0)
		l.want("auth enable --add-root --user root:long-password", 1, "cannot get one")
		l.want("auth status", 0, "false")
		save := func(file string) bool {
			return strings.Contains(l.want("snapshot save --for-etcd 3.6 --user bob:pw "+l.path(file), 0), "no user with the role root has a password")
		}
		l.want("user add bob:pw", 0)
		for _, c := range []struct {
			program, user string
			fails, warns  bool
		}{{"coordd", "bob", false, false}, {"coordd", root, true, false}, {"etcdctl", root, false, true}} {
			var warning strings.Builder
			cmd := &cobra.Command{Use: c.program}
			cmd.SetErr(&warning)
			_, err := new(settings).setPassword(l.t.Context(), cmd, l.nodes["m1"].Client(), c.user, "pw")
			if (err != nil) != c.fails || (warning.Len() > 0) != c.warns {
				l.t.Errorf("%+v: got %v and %q", c, err, &warning)
			}
		}
		l.want("role add coordd:backup", 0)
		l.want("user grant-role bob coordd:backup", 0)
		l.want("auth enable", 0)
		l.want("credentials --list --user bob:pw", 1, "needs the role root")
		if !save("first.db") {
			l.t.Error("no warning, although no administrator has a password")
		}
		if _, err := l.nodes["m1"].Client().Users().GrantRole(l.t.Context(), "bob", root); err != nil || save("second.db") {
			l.t.Errorf("a warning, although an administrator has a password: %v", err)
		}
		l.want("credentials --list --user bob:pw -w json", 0, `{"credentials":[]}`)
		l.want("credentials --list shop", cli.ExitArguments, "takes no name")
		l.want("credentials list", cli.ExitArguments, "write --list")
		l.want("credentials list --revoke --user bob:pw", 1, "user name not found")
	})
}
