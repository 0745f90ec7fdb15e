package ctl

import (
	"context"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/errs"
)

// The steps build on each other. Each prints the wanted text, on either stream.
func TestSpellings(t *testing.T) {
	tl := newTool(t)
	guarded := func(key string) string { return "create(" + key + ") = \"0\"\n\nput owner second\n\n\n" }
	for _, c := range []struct{ args, stdin, want string }{
		{"put|owner|first|--dial-timeout=0|--keepalive-time=0|--keepalive-timeout=0", "", "OK"},
		{"put|a|z|--endpoints=http://a:1/v3, http://b:1,:1,", "", "OK"},
		{"txn", guarded("'owner'"), "FAILURE"},
		{"txn", guarded("`owner`"), "FAILURE"},
		{"txn", guarded("“owner”"), "typographic quote"},
		{"txn", guarded(`\"owner\"`), "backslash"},
		{"txn", guarded(`owner"`), "do not match"},
		{"txn", guarded("owner\u200b"), "invisible"},
		{"txn", "c(owner) = 0\n\n\nput owner second\n\nget owner\n\n", "exactly one empty line"},
		{"txn", "\ufeff\r\nput a x=\"y\r\ng a --rev=-1\r\n\r\n\r\n", "a\nx=\"y\n"},
		{"del|a|–prefix", "", "typographic dash"},
		{"get||--prefix|--stream|--sort-by=VALUE", "", "owner\nfirst\na\n"},
		{"get||--prefix|--stream|--sort-by=KEY", "", "y\nowner\nfirst\n"},
		{"make-mirror|same:1|--prefix=a|--dest-prefix=a/copy/", "", "overlap in one cluster"},
		{"make-mirror|same:1", "", "overlap in one cluster"},
		{"make-mirror|same:1|--prefix=a|--no-dest-prefix|--delete-extra", "", "overlap in one cluster"},
		{"get||--prefix|--count-only|-wjson", "", `"count":2}`},
		{"role|add|r", "", "created"},
		{"role|grant-permission|r|read|foo|", "", "updated"},
		{"role|get|r", "", "KV Read:\n\tfoo\n"},
		{"role|revoke-permission|r|foo|", "", "Permission of key foo is revoked"},
		{"user|add|node:one|--no-password", "", "User node:one created"},
		{"user|add|team:web|--new-user-password=p", "", "User team:web created"},
		{"user|add|root:pw\r", "", "carriage return"},
		{"user|add|root", "\ufeffpw \r\n", "created"},
		{"auth|enable", "", "Enabled"},
		{"user|get|team:web|--user=team:web|--password=p", "", "User: team:web"},
		{"put|k|--user=root", "pw \n\ufeffvalue", "OK"},
		{"get|k|--user=root:pw ", "", "k\n\ufeffvalue\n"},
		{"make-mirror|same:1|--user=root:pw |--dest-user=root:pw ", "", "overlap in one cluster"},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		stdout, stderr, _ := tl.run(ctx, c.stdin, append(strings.Split(c.args, "|"), "--command-timeout=1m")...)
		cancel()
		if !strings.Contains(stdout+stderr, c.want) {
			t.Errorf("%q: got %q, %q", c, stdout, stderr)
		}
	}
}

func TestErrorForScripts(t *testing.T) {
	var w strings.Builder
	if code := Report(&w, ForScripts(&w, errs.ErrUserNotFound)); code != 1 || w.String() != "Error: etcdserver: user name not found\n" {
		t.Errorf("got %d, %q", code, &w)
	}
}
