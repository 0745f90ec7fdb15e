package main

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/secret"
)

// The operator skips the first copy of the file, is told so, and then follows the stages.
func TestSecretStatus(t *testing.T) {
	testenv.SkipLong(t)
	member, asRoot := clusterWithSecret(t)
	old := strings.TrimSpace(succeeds(t, "secret list s"))
	expect := func(file, stage, text string) {
		t.Helper()
		// A member whose disk is busy reports the last known state of its file, so the stage can come late.
		for ctx := testnode.Context(t); ; {
			code, out, errOut := exec(t, nil, strings.Fields("secret status -w json "+file+member+patiently)...)
			if secret.CheckPath(out+errOut) != nil || ctx.Err() != nil {
				t.Fatalf("want %s and %q without a secret, got exit code %d: %s%s", stage, text, code, out, errOut)
			}
			if strings.Contains(out, `"stage":"`+stage) && strings.Contains(out, text) && (code == 0) == (stage == "one-secret") {
				return
			}
		}
	}
	succeeds(t, "get /shop/k --credentials shop"+member+patiently)
	expect("s", "one-secret", old)
	copyFile(t, "s", "both")
	succeeds(t, "secret add both")
	expect("both", "copy", "Copy both to m1")
	copyFile(t, "both", "new")
	succeeds(t, "secret remove new "+old)

	copyFile(t, "new", "s")
	expect("new", "other-secret", old)
	expect("both", "fix-file", "instead of "+old)
	failsWith(t, "doctor"+asRoot, "until it restarts")

	copyFile(t, "both", "s")
	expect("both", "renew", "used by shop")
	succeeds(t, "credentials shop --revoke --out shop"+asRoot)
	expect("both", "remove", "secret remove both "+old)
	copyFile(t, "new", "s")
	expect("both", "other-file", "m1")
	expect("new", "one-secret", "m1")
}

func TestRevokeAndIssueAtOnce(t *testing.T) {
	testenv.SkipLong(t)
	member, asRoot := clusterWithSecret(t)
	must.OK(t, os.CopyFS("leaked", os.DirFS("shop")))
	get := "get /shop/k" + member + patiently + " --credentials "
	if out := succeeds(t, "credentials shop --out shop"+asRoot); !strings.Contains(out, "--revoke") {
		t.Errorf("a renewal does not say that it revokes nothing: %s", out)
	}
	failsWith(t, "credentials shpo --revoke --out other"+asRoot, "not found")
	failsWith(t, "credentials shop --revoke --out s"+asRoot, "--out")
	succeeds(t, get+"leaked")

	succeeds(t, "credentials shop --revoke --out shop"+asRoot)
	succeeds(t, get+"shop")
	failsWith(t, get+"leaked", "revoked")
	if bytes.Equal(must.Get(os.ReadFile("shop/key.pem"))(t), must.Get(os.ReadFile("leaked/key.pem"))(t)) {
		t.Error("the new credentials have the leaked key")
	}
}
