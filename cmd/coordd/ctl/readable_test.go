package ctl

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
)

// shapes has keys and values of the kinds that APISIX, Consul and Kubernetes store.
var shapes = map[string]string{
	"/apisix/plugins":           `[{"name":"cors"}]`,
	"/apisix/routes/":           "init_dir",
	"/apisix/routes/1":          `{"uri":"/*"}`,
	"/apisix/routes/10":         "{\n  \"uri\": \"/a\"\n}",
	"/apisix/secrets/vault/1":   "{}",
	"/registry/health":          `{"health":"true"}`,
	"/registry/pods/default/a":  "k8s\x00\n\t\n\x02v1\x12\x03Pod\xff",
	"/registry/pods/default/ab": "k8s\x00\n\x0f\r\n",
	"/registry/roles/system:a":  "k8s\x00",
	"/tenants/shop/":            "",
	"/tenants/shop/a":           "1",
	"/tenants/shopping":         "of somebody else",
	"/":                         "root",
	"//":                        "",
	"compact_rev_key":           "17",
	"web":                       "a key and a folder",
	"web/":                      "",
	"web//a":                    "1",
	"web/a":                     "",
	"web/a b/\u00fc":            " x ",
	"web/a/":                    "\n",
	"web/a/b":                   "2",
	"web0":                      "after the folder",
	"\x00":                      "first",
	"\xff\xff":                  "last",
}

// newShapesTool returns a tool whose cluster has the keys of shapes, and a client of root.
func newShapesTool(t *testing.T) (*tool, *client.Client) {
	tl := newNamingTool(t)
	tl.expect("auth enable --add-root --user root:p", 0)
	c := must.Get(client.New([]string{"m1:2379"}, client.WithDialer(tl.dial), client.WithCredentials("root", "p")))(t)
	t.Cleanup(func() { _ = c.Close() })
	for key, value := range shapes {
		must.Get(c.Put(t.Context(), key, value))(t)
	}
	return tl, c
}

// addUserWithRanges adds a user with the password p, and a role for each pair of a key and a range end.
func addUserWithRanges(t *testing.T, root *client.Client, name string, ranges ...[2]string) {
	ctx, users := t.Context(), root.Users()
	must.Get(users.Add(ctx, name, "p"))(t)
	for i, r := range ranges {
		role := fmt.Sprint(name, i)
		must.Get(users.AddRole(ctx, role))(t)
		must.Get(users.Grant(ctx, role, client.PermitReadWrite, r[0], client.WithRange(r[1])))(t)
		must.Get(users.GrantRole(ctx, name, role))(t)
	}
}

func wantKeys(t *testing.T, root *client.Client, want map[string]string) {
	t.Helper()
	got := map[string]string{}
	for _, kv := range must.Get(root.Get(t.Context(), "", client.WithPrefix()))(t).Kvs {
		got[string(kv.Key)] = string(kv.Value)
	}
	if !maps.Equal(got, want) {
		t.Fatalf("got %q\nwant %q", got, want)
	}
}

// Each user lists, dumps and loads exactly the keys that the roles permit.
func TestExactRights(t *testing.T) {
	testenv.SkipLong(t)
	tl, root := newShapesTool(t)
	users := map[string][][2]string{
		"one":      {{"web/a", ""}},
		"keys":     {{"/apisix/routes/", ""}, {"/apisix/routes/10", ""}, {"web", ""}, {"web//a", ""}, {"web/none", ""}},
		"ranges":   {{"\x00", "/a"}, {"/registry/h", "/registry/pods/default/aa"}, {"web/a/", "\x00"}},
		"prefixes": {{"/apisix/routes/", "/apisix/routes0"}, {"web/", "web0"}, {"web/a", "web/b"}},
		"all":      {{"\x00", "\x00"}},
	}
	for name, ranges := range users {
		addUserWithRanges(t, root, name, ranges...)
	}
	tl.expect("tenant add shop:p --keys 100 --user root:p", 0)
	users["shop"] = [][2]string{{"/tenants/shop/", "/tenants/shop0"}}
	for name, ranges := range users {
		for _, prefix := range []string{"", "/", "/apisix/routes/", "/tenants/shop", "web", "web/a"} {
			var own []string
			for key := range shapes {
				if strings.HasPrefix(key, prefix) && slices.ContainsFunc(ranges, func(r [2]string) bool {
					return key == r[0] || key > r[0] && (key < r[1] || r[1] == "\x00")
				}) {
					own = append(own, key)
				}
			}
			if slices.Sort(own); len(own) > 0 {
				t.Logf("user %s, prefix %q", name, prefix)
				checkExactRights(tl, root, "--user="+name+":p", prefix, own)
			}
		}
	}
}

// checkExactRights checks the three commands for a user whose keys with the prefix are own.
func checkExactRights(tl *tool, root *client.Client, user, prefix string, own []string) {
	t := tl.t
	var listed []string
	var counted int64
	for line := range strings.Lines(tl.match(0, "", "ls", prefix, "--tree", "-w", "json", user)) {
		var e lsEntry
		if must.OK(t, json.Unmarshal([]byte(line), &e)); !e.Folder {
			listed = append(listed, string(e.Key))
		}
	}
	for line := range strings.Lines(tl.match(0, "", "ls", prefix, "--count", "--size", "-w", "json", user)) {
		var e lsEntry
		must.OK(t, json.Unmarshal([]byte(line), &e))
		counted += *e.Keys
	}
	if !slices.Equal(listed, own) || counted != int64(len(own)) {
		t.Fatalf("listed %q and counted %d, want %q", listed, counted, own)
	}

	tl.stdin = tl.match(0, fmt.Sprintf("Dumped %d key", len(own)), "dump", prefix, user)
	for _, flag := range []string{"--delete-extra=false", "--delete-extra"} {
		for _, key := range own[1:] {
			must.Get(root.Delete(t.Context(), key))(t)
		}
		must.Get(root.Put(t.Context(), own[0], "changed"))(t)
		tl.match(0, fmt.Sprintf("Changed %d key", len(own)), "load", "-", "--yes", flag, user)
		wantKeys(t, root, shapes)
	}
	tl.match(0, "No key to change", "load", "-", "--yes", "--delete-extra", "--user=root:p")
}

func TestLoadAtTheEdgeOfRights(t *testing.T) {
	tl, root := newShapesTool(t)
	addUserWithRanges(t, root, "u", [2]string{"web/a", ""}, [2]string{"web/a/", "web/a0"})
	const user, admin = " --user u:p", " --user root:p"
	tl.expect("dump web/"+user, 0,
		`only range "web/a" "web/a\x00"`+"\n"+`only range "web/a/" "web/a0"`, `user "u" may not`)
	tl.expect("dump /apisix/"+user, cli.ExitFailed, "has no role")
	own, all := tl.redirect("dump web/"+user), tl.redirect("dump web/"+admin)

	tl.expect("put web/a 2"+user, 0)
	tl.expect("put web/a/extra 1"+user, 0)
	tl.expect("load --yes "+all+user, cli.ExitFailed, `nothing was written: line 2: cannot load the key "web/"`, "no role")
	tl.expect("load --yes --delete-extra "+own+user, 0, "1 to update, 1 to delete", `user "u" may not read`)
	wantKeys(t, root, shapes)

	// The ranges of a partial dump move with its prefix.
	tl.expect("load --yes --dest-prefix copy/ "+all+admin, 0)
	tl.expect("put copy/a/extra 1"+admin, 0)
	tl.expect("load --yes --delete-extra --dest-prefix copy/ "+own+admin, 0, "delete  copy/a/extra", "Changed 1 key.")

	// A key that was created and deleted after the preview is a conflict, also in a later range.
	base := must.Get(root.Delete(t.Context(), "web/a/b"))(t).Header.Revision
	tl.expect("put web/a/b 3"+user, 0)
	tl.expect("del web/a/b"+user, 0)
	tl.expect(fmt.Sprint("load --yes --unchanged-since ", base, " ", own, user), cli.ExitFailed,
		fmt.Sprintf("leave   web/a/b  (changed after revision %d)", base),
		fmt.Sprintf("Left out: 1 key (changed after revision %d).", base),
		"to keep those changes, dump again", "to overwrite those changes, look at a preview without --unchanged-since: coordd load")
}

// A terminal joins the two outputs of dump. The file must load with every message that dump can print.
func TestLoadDumpWithItsMessages(t *testing.T) {
	tl, root := newShapesTool(t)
	addUserWithRanges(t, root, "u", [2]string{"web/", "web0"})
	id := strings.Fields(tl.expect("lease grant 3600 --user root:p", 0))[1]
	tl.expect("put web/ttl 1 --user root:p --lease "+id, 0)
	tl.expect("put web/lock/"+id+" 1 --user root:p --lease "+id, 0)
	path := filepath.Join(tl.dir, "captured")
	for line, messages := range map[string][]string{
		"dump web --at now --user u:p":        {"is revision", "Dumped", "with a lease", "of locks", "may not read"},
		"dump web/* --user root:p --user u:p": {"Warning:", "no wildcard", "Dumped 0 keys"},
		"dump web/a/b --user u:p":             {"Dumped 1 key "},
	} {
		var both bytes.Buffer
		cmd := &cobra.Command{Use: "coordd"}
		cmd.AddCommand(commands(&settings{
			lookup:     func(string) (string, bool) { return "", false },
			connection: connection{extra: []client.Option{client.WithDialer(tl.dial)}},
		})...)
		cmd.SetOut(&both)
		cmd.SetErr(&both)
		cmd.SetArgs(strings.Fields(line + " --command-timeout 1m"))
		must.OK(t, cmd.ExecuteContext(testnode.Context(t)))
		for _, message := range messages {
			if !strings.Contains(both.String(), message) {
				t.Errorf("%s lacks %q:\n%s", line, message, &both)
			}
		}
		must.OK(t, os.WriteFile(path, bytes.ReplaceAll(both.Bytes(), []byte("\n"), []byte("\r\n")), 0o600))
		tl.expect("load --yes --user u:p "+path, 0, "No key to change")
	}
}

func TestLoadWarnsOfCommentsAfterValues(t *testing.T) {
	tl := newTool(t)
	tl.stdin = "coordd dump v1 prefix k\nk1 = 1 # a\nk2 = 1 # a\nk3 = 1 # a\nk4 = 1 # a\nend of dump"
	tl.match(0, `Warning: line 2: # and(.*\n){3}Warning: .* 1 key more`, "load", "-", "--dry-run")
}
