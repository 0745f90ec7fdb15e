package install

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/secret"
)

// The user of the unit can read the secret that the manual installs.
func TestPackageWithSecret(t *testing.T) {
	needs(t)
	a, content := reserve(t), string(secret.New())
	var m machine
	for i := range 3 {
		var u unit
		m, u = installed(t)
		m.write("/run/cluster.secret", content, 0o600)
		m.configure("COORDD_JOIN=", "COORDD_JOIN="+a.join())
		output(t, m.command("sh", "-ec", "cd /run; "+documented(t, "install -o")))
		m.confine(u)
		cmd := m.service(u, fmt.Sprint("m", i+1))
		if slices.ContainsFunc(cmd.Env, func(e string) bool { return strings.Contains(e, "_URLS=") }) {
			t.Errorf("the settings replace the defaults for a secret: %q", cmd.Env)
		}
		cmd.Env = append(cmd.Env, "COORDD_LISTEN_PEER_URLS=https://"+a.peers[i], "COORDD_LISTEN_CLIENT_URLS=https://"+a.clients[i])
		start(t, cmd)
	}
	checkService(t, a, func(args ...string) *exec.Cmd {
		return m.command(slices.Concat([]string{"coordd"}, args, []string{"--secret-file=/etc/coordd/cluster.secret"})...)
	})
}
