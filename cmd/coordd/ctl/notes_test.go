package ctl

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
)

// lacks runs a command line that must succeed without printing a text.
func (l *lab) lacks(line, text string) {
	l.t.Helper()
	if out := l.want(line, 0); strings.Contains(out, text) {
		l.t.Errorf("%s: want no %q, got:\n%s", line, text, out)
	}
}

func TestSnapshotForEtcdPrintsTheWayBack(t *testing.T) {
	inLab(t, func(l *lab) {
		l.found("m1", "m2")
		l.want("member add r --replica --peer-urls http://r:2380", 0)
		const cluster = " --initial-cluster m1=http://m1:2380,m2=http://m2:2380 "
		l.want("snapshot save --for-etcd 3.6 "+l.path("etcd.db"), 0, "etcdutl snapshot restore etcd.db",
			"--name m1 --initial-advertise-peer-urls http://m1:2380"+cluster,
			"--name m2 --initial-advertise-peer-urls http://m2:2380"+cluster,
			"systemctl edit etcd")
		l.lacks("snapshot save "+l.path("own.db"), "etcdutl")
	})
}

func TestSnapshotForEtcdWarnsOfLockout(t *testing.T) {
	inLab(t, func(l *lab) {
		l.found("m1")
		l.want("user add root --no-password", 0)
		l.want("user add admin:pw", 0)
		l.want("role add coordd:backup", 0)
		l.want("user grant-role admin coordd:backup", 0)
		l.want("auth enable", 0)
		save := func() string { return "snapshot save --user admin:pw --for-etcd 3.6 " + l.t.TempDir() + "/s.db" }
		const warning = "no user with the role root has a password"
		l.want(save(), 0, warning)
		if _, err := l.nodes["m1"].Client().Users().GrantRole(l.t.Context(), "admin", root); err != nil {
			l.t.Fatal(err)
		}
		l.lacks(save(), warning)
	})
}

// The command of the packages' timer succeeds only for an archive that can be restored.
func TestCommandOfTheVerifyTimer(t *testing.T) {
	unit := must.Get(os.ReadFile("../../../tools/dist/files/coordd-backup-verify.service"))(t)
	command := regexp.MustCompile(`(?m)^ExecStart=/usr/bin/(.*)`).FindSubmatch(unit)[1]
	inLab(t, func(l *lab) {
		variables := map[string]string{"COORDD_BACKUP_URL": l.path("archive")}
		line := os.Expand(string(command), func(name string) string { return variables[name] })
		must.OK(l.t, os.Mkdir(l.path("archive"), 0o700))
		if out, code := l.run(line); code == 0 {
			l.t.Errorf("an empty archive has passed: %s", out)
		}
		l.flags = func(c *embed.Config) { c.Archive.URL = l.path("archive") }
		l.found("m1")
		l.settle()
		l.want(line, 0, "Verified")
	})
}
