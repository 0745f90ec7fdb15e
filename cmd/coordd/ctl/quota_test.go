package ctl

import (
	"strings"
	"testing"

	"github.com/coordd/coordd/cmd/coordd/cli"
)

func TestQuotaCommands(t *testing.T) {
	tl := newNamingTool(t)
	tl.match(0, `^\{"quotas":\[\]\}\n$`, "quota", "list", "-w", "json")
	tl.match(0, `/a b/" +0 of 2 +0 B of 1.0 MiB +0 %`, "quota", "set", "/a b/", "--keys", "2", "--bytes", "1MiB")
	tl.match(0, "OK", "put", "/a b/1", "v")
	tl.match(0, "OK", "put", "/a b/2", "v")
	tl.match(cli.ExitFailed, `"/a b/" has 2 of 2 keys, and the write adds 1; delete keys(.|\n)*quota list`, "put", "/a b/3", "v")
	tl.match(0, "OK", "put", "/a b/2", "changed")
	tl.match(0, `is healthy(.|\n)*At quota: +"/a b/"`, "status")
	tl.match(cli.ExitFailed, `The prefix "/a b/" has 2 of 2 keys(.|\n)*coordd quota set --keys 4 .* -- '/a b/'`, "doctor")
	tl.match(0, `2 of 4 +\d+ B of 1.0 MiB +50 %`, "quota", "set", "/a b/", "--keys", "4")
	tl.match(0, ` 2 +\d+ B of 1.0 MiB +0 %`, "quota", "set", "/a b/", "--keys", "none")
	tl.match(0, `"keys":2,"max_keys":0,"bytes":219,"max_bytes":1048576`, "quota", "list", "-w", "json")
	for flags, want := range map[string]string{
		"": "needs --keys, --bytes or both", "--keys 0": "none removes", "--bytes -1": "none removes", "--bytes 1G": "ambiguous", "--keys 1k": "whole number",
		"--key 5 --bytes 1MB": "did you mean --keys",
	} {
		tl.match(cli.ExitArguments, want, strings.Fields("quota set /x/ "+flags)...)
	}
	tl.match(cli.ExitArguments, "prefix is empty", "quota", "set", "", "--keys", "1")
	tl.match(0, `"/a b/" has a quota of its own(.|\n)*no key has this prefix(.|\n)*only 256 bytes`, "quota", "set", "a b", "--bytes", "256")
	tl.match(0, `^PREFIX.*\n"/a b/".*\n$`, "quota", "list", "/a b/1")
	tl.match(cli.ExitFailed, "has no quota(.|\n)*quota list", "quota", "delete", "/a b")
	tl.match(0, "Removed", "quota", "delete", "/a b/")
	tl.match(0, "OK", "put", "/a b/3", "v")
}
