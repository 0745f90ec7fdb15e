package ctl

import (
	"strings"
	"testing"

	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestLs(t *testing.T) {
	testenv.SkipLong(t)
	tl := newTool(t)
	want := func(code int, pattern, line string) { t.Helper(); tl.match(code, pattern, strings.Fields(line)...) }
	want(0, `^$`, "ls")
	for _, key := range []string{"/a/1", "/a/b/2", "/a/b/3", "/ab", "/c/\x1b[2J\n/\u009b"} {
		tl.match(0, "OK", "put", key, "four")
	}
	want(0, `^/a/\n/ab\n/c/\n$`, "ls")
	want(0, `^/a/\n/ab\n$`, "ls /a")
	want(0, `^/a/b/2\n/a/b/3\n$`, "ls /a/b")
	want(0, `^ +1 +4 B  /a/1\n +2 +8 B  /a/b/\n$`, "ls /a/ --count --size")
	want(0, `^/a/\n  1\n  b/\n    2\n    3\n/ab\n/c/\n  "\\x1b\[2J\\n/"\n    "\\u009b"\n$`, "ls --tree")
	want(0, `^/a/\n/a/1\n/a/b/\n/ab\n$`, "ls /a --depth 2")
	want(0, `^{"key":"L2Fi","folder":false,"keys":1}\n$`, "ls /ab --count -w json")
	want(0, `^\\x2f\\x61\\x62\n$`, "ls /ab --hex")
	want(0, `^No key begins with "\\x1b"`, "ls \x1b")
	want(cli.ExitFeature, "simple or json", "ls -w table")
	want(cli.ExitArguments, "at least 1", "ls --depth 0")

	for _, line := range []string{
		"user add u:p", "role add r", "user grant-role u r", "role grant-permission r read /a/b/ --prefix",
		"role grant-permission r read /ab", "role grant-permission r write /c/ --prefix", "auth enable --add-root --user root:p",
	} {
		want(0, "", line)
	}
	want(0, `^ +2 +8 B  /a/\n +1 +4 B  /ab\n.*only the keys that user "u"`, "ls --count --size --user u:p")
	want(0, `^/a/b/2\n/a/b/3\n$`, "ls /a/b/ --user u:p")
	want(1, "has no role", "ls /c/ --user u:p")
	want(1, "set --user", "ls")
}

func TestPatternsGetOneHint(t *testing.T) {
	tl := newTool(t)
	tl.match(0, `^OK\n$`, "put", "/dns/*", "v")
	tl.match(0, `^/dns/\*\nv\n$`, "get", "/dns/*")
	for _, line := range []string{
		"get", "get --prefix", "del", "ls", "dump", "history", "revert --rev 1", "locks", "quota list", "quota set --keys 1",
		"role revoke-permission r", "watch --rev 1 --since 1h", "tenant add t --prefix", "credentials c --prefix",
	} {
		_, errOut, _ := tl.run(t.Context(), "", strings.Fields(line+" /a/*")...)
		if strings.Count(errOut, "A * is no wildcard. For all keys that begin with the text before it, write: /a/") != 1 {
			t.Errorf("%s: %s", line, errOut)
		}
	}
	for _, pattern := range []string{"/a/*/tmp", "/a/?", "/a/[0-9]*"} {
		tl.match(0, `no wildcard.* run: coordd ls -- /a/\n$`, "del", pattern)
	}
}

func TestRepeatedFlagWarns(t *testing.T) {
	tl := newTool(t)
	tl.match(cli.ExitArguments, `^Warning: --prefix is repeated`, "tenant", "add", "t", "--prefix", "/a/", "--prefix", "/b/")
	tl.match(cli.ExitArguments, `^Error`, "tenant", "add", "t", "--prefix", "/a/", "--prefix", "/a/")
}
