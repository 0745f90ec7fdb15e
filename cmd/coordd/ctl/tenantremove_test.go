package ctl

import (
	"context"
	"regexp"
	"strings"
	"testing"

	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
)

// succeed runs command lines that must succeed, and returns their output.
func (tl *tool) succeed(lines ...string) (out string) {
	tl.t.Helper()
	for _, line := range lines {
		out += tl.expect(line, 0)
	}
	return out
}

// tenantParts returns the users, roles, quotas, leases and keys.
func (tl *tool) tenantParts() string {
	return tl.succeed("user list", "role list", "lease owners", "get / --prefix") +
		strings.Join(regexp.MustCompile(`(?m)^/\S*`).FindAllString(tl.succeed("quota list"), -1), " ") // the bytes are counted in the background
}

func TestTenantList(t *testing.T) {
	tl := newNamingTool(t)
	tl.expect("tenant list -w json", 0, `{"tenants":[]}`)
	tl.succeed(
		"tenant add a:pw --keys 9 --leases 7", "put /tenants/a/k v", "role grant-permission a read --prefix /shared/",
		"user add b:pw", "role add b", "role grant-permission b readwrite --prefix /b/", "quota set /b/ --keys 2",
		"tenant add c:pw --keys 3", "user delete c",
		"role add operators", "role grant-permission operators readwrite --prefix /tenants/a/",
		"user add app:pw", "role add app", "role grant-permission app readwrite --prefix /app/",
	)
	tl.match(0, `^TENANT.*\na +/tenants/a/ +1 of 9 .* 0 of 7\nb +/b/ .*not isolated\)\nc +/tenants/c/ .*user is missing\)\n$`, "tenant", "list")
	tl.expect("tenant list -w json", 0, `{"name":"b","prefix":"L2Iv","keys":0,"max_keys":2,`, `"max_leases":7,"has_user":true}`)
}

func TestTenantRemoveDeletesOnlyTheTenant(t *testing.T) {
	tl := newNamingTool(t)
	tl.succeed("tenant add ab:pw --keys 9", "auth enable --add-root --user root:pw", "put /tenants/ab/k v --user ab:pw", "lease grant 1h --user ab:pw")
	tl.env["ETCDCTL_USER"] = "root:pw"
	before := tl.tenantParts()
	tl.succeed(
		"tenant add a:pw --keys 9", "quota set /tenants/a/inner/ --keys 1",
		"put /tenants/a/k former-value --user a:pw", "put /tenants/a/short v --ttl 1h --user a:pw", "lease grant 1h --user a:pw",
	)
	tl.expect("tenant remove a", cli.ExitArguments, `add --yes to delete tenant "a" and 2 keys below /tenants/a/`)
	tl.expect("tenant remove a --yes --user ab:pw", cli.ExitFailed, "need the role root")
	tl.expect("tenant remove a --yes", 0, "Removed tenant a and 2 keys")
	if after := tl.tenantParts(); after != before {
		t.Errorf("before:\n%s\nafter:\n%s", before, after)
	}
	tl.expect("tenant remove a --yes", cli.ExitFailed, `no tenant "a"`)

	refusal := tl.expect("tenant add a:new --keys 9", cli.ExitFailed, "history of /tenants/a/")
	tl.expect("history /tenants/a/k", 0, "former-value")
	tl.succeed(regexp.MustCompile(`compaction \d+`).FindString(refusal), "tenant add a:new --keys 9")
	if out := tl.succeed("history /tenants/a/ --prefix --user a:new", "lease list --user a:new"); strings.Contains(out, "former-value") || !strings.Contains(out, "found 0") {
		t.Errorf("the new tenant gets:\n%s", out)
	}
}

func TestTenantRemoveKeepsKeysOutsideThePrefix(t *testing.T) {
	tl := newNamingTool(t)
	tl.succeed("tenant add a:pw --keys 9", "auth enable --add-root --user root:pw")
	tl.env["ETCDCTL_USER"] = "root:pw"
	id := strings.Fields(tl.succeed("lease grant 1h --user a:pw"))[1]
	tl.succeed("put /other kept --lease " + id)
	tl.expect("tenant remove a --yes", 0, "stay until they expire (1)")
	tl.expect("get /other", 0, "kept")
}

func TestTenantRemoveRefusesMistakes(t *testing.T) {
	tl := newNamingTool(t)
	for _, name := range []string{"held", "read", "admin", "wide"} {
		tl.succeed("tenant add "+name+":pw --keys 9", "put /tenants/"+name+"/k v")
	}
	tl.succeed(
		"user add worker:pw", "user grant-role worker held",
		"role add operators", "role grant-permission operators readwrite --prefix /tenants/read/",
		"user grant-role admin root",
		"quota set /more/ --keys 1", "role grant-permission wide readwrite --prefix /more/",
		"role add app", "role grant-permission app readwrite --prefix /app/", "put /app/k v",
	)
	before := tl.tenantParts()
	for name, reason := range map[string]string{
		"held":      `user "worker" also has the role`,
		"read":      `role "operators" also has a permission`,
		"operators": `role "read" also has a permission`,
		"admin":     `also has the role "root"`,
		"wide":      "several prefixes",
		"app":       "no tenant",
		"worker":    "no tenant",
		"/":         "no tenant",
	} {
		tl.expect("tenant remove --yes "+name, cli.ExitFailed, reason, "nothing was changed")
	}
	tl.expect("tenant remove --yes root", cli.ExitArguments, "is no tenant")
	tl.match(cli.ExitArguments, "is empty", "tenant", "remove", "--yes", "")
	tl.expect("tenant remove --yes held -w table", cli.ExitFeature)
	if after := tl.tenantParts(); after != before {
		t.Errorf("before:\n%s\nafter:\n%s", before, after)
	}
}

func TestTenantRemoveContinuesAfterEachStep(t *testing.T) {
	testenv.SkipLong(t)
	tl := newNamingTool(t)
	before := tl.tenantParts()
	for _, next := range []string{"UserDelete", "DeleteRange", "LeaseLeases", "Delete", "RoleDelete"} {
		tl.succeed("tenant add a:pw --keys 9 --inherit", "put /tenants/a/k v")
		ctx, interrupt := context.WithCancel(testnode.Context(t))
		err := tl.runIntercepted(ctx, "tenant remove a --yes", func(method string) {
			if method == next {
				interrupt()
			}
		})
		interrupt()
		if err == nil {
			t.Fatalf("the command has no call %s", next)
		}
		tl.succeed("tenant remove a --yes")
		if after := tl.tenantParts(); after != before {
			t.Errorf("after an interrupt before %s:\n%s", next, after)
		}
	}
}
