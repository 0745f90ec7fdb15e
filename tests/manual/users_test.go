package manual

import (
	"regexp"
	"strings"
	"testing"

	"github.com/coordd/coordd/tests/cluster"
)

// listedCommand matches a command that stands in an indented block, or alone in the last cell of a table.
var listedCommand = regexp.MustCompile("(?m)^(?: {4,}|\\|.*\\| `)(coordd [^`\n]*)(?:` \\|)?$")

// administrator runs the commands of the pages on users and tenants, at a member without TLS.
type administrator struct {
	*terminal
	login string // flags that are added to each command
}

func newAdministrator(t *testing.T) *administrator {
	c := cluster.New(t, 1, "--unsafe-no-fsync", "--bcrypt-cost", "4")
	c.AwaitLevel(t)
	return &administrator{terminal: newTerminal(t, c.Members[0].ClientURL, "USER", "shop")}
}

// do runs a command, which must succeed. It answers each request for a password with "secret".
func (a *administrator) do(command string) {
	a.t.Helper()
	if err := a.run(step{command: "echo secret | " + command + a.login}); err != nil {
		a.t.Fatal(err)
	}
}

// doSections runs the listed commands in sections of a page, except those for a cluster with a secret.
func (a *administrator) doSections(page string, headings ...string) {
	a.t.Helper()
	for _, heading := range headings {
		commands := listedCommand.FindAllStringSubmatch(readPassage(a.t, page, heading).text, -1)
		if len(commands) == 0 {
			a.t.Fatalf("%s, %s: found no commands", page, heading)
		}
		for _, m := range commands {
			if !strings.Contains(m[1], "--secret-file") {
				a.do(m[1])
			}
		}
	}
}

// denied checks that a command of a user fails for lack of a permission.
func (a *administrator) denied(command string) {
	a.t.Helper()
	if err := a.run(step{command: "! " + command + " 2>&1", output: regexp.MustCompile("permission denied")}); err != nil {
		a.t.Error(err)
	}
}

func TestUsersAndRoles(t *testing.T) {
	t.Parallel()
	const page, alice = "docs/rbac.md", " --user alice:secret"
	a := newAdministrator(t)
	a.doSections(page, "Enable authentication")
	a.login = " --user root:secret"
	a.doSections(page, "Grant and revoke permissions")

	a.login = alice
	a.do("coordd put /config/greeting hello")
	a.do("coordd get /logs/2025 /logs/2026")
	a.do("coordd get /zz")
	for _, command := range []string{
		"put /motd x", "get /jobs/1", "get /logs/2026", "get /logs/ --prefix", "compaction 2",
	} {
		a.denied("coordd " + command + alice)
	}

	a.login = " --user root:secret"
	a.doSections(page, "List, change and delete")
}

func TestTenants(t *testing.T) {
	t.Parallel()
	const page = "docs/rbac.md"
	a := newAdministrator(t)
	a.login = " --user root:secret"
	a.do("coordd auth enable --add-root")
	a.doSections(page, "Add a tenant", "See and change quotas", "Leases")
	a.denied("coordd get /tenants/shopping --user shop:secret")
	a.login += " --yes" // there is no terminal on which the command could ask
	a.doSections(page, "Remove a tenant")
}
