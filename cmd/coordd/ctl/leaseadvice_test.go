package ctl

import (
	"strings"
	"testing"

	"github.com/coordd/coordd/cmd/coordd/cli"
)

// A user who may write the key learns that the lease is the reason for the denial.
func TestDenialsNameTheOwnerOfALease(t *testing.T) {
	tl := newNamingTool(t)
	tl.succeed(
		"user add a:pw", "user add b:pw", "role add b", "role grant-permission b readwrite --prefix /b/", "user grant-role b b",
		"auth enable --add-root --user root:pw",
	)
	id := strings.Fields(tl.succeed("lease grant 1h --user a:pw"))[1]
	tl.expect("put /b/k v --user b:pw --lease "+id, cli.ExitFailed, "its owner may not write this key")
	tl.expect("lease revoke --user b:pw "+id, cli.ExitFailed, "belongs to another user")
	tl.expect("put /a/k v --user b:pw", cli.ExitFailed, `user "b" has no role that permits this`)
}
