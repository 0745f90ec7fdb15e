package ctl

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

// redirect runs a command line, and returns a file with its standard output.
func (tl *tool) redirect(line string) string {
	out, _, _ := tl.run(testnode.Context(tl.t), "", strings.Fields(line)...)
	path := filepath.Join(tl.t.TempDir(), "keys")
	must.OK(tl.t, os.WriteFile(path, []byte(out), 0o600))
	return path
}

// runIntercepted runs a command line, and calls before with the method of each call and stream.
func (tl *tool) runIntercepted(ctx context.Context, line string, before func(method string)) error {
	unary := func(ctx context.Context, m string, req, resp any, c *grpc.ClientConn, call grpc.UnaryInvoker, o ...grpc.CallOption) error {
		before(filepath.Base(m))
		return call(ctx, m, req, resp, c, o...)
	}
	stream := func(ctx context.Context, d *grpc.StreamDesc, c *grpc.ClientConn, m string, open grpc.Streamer, o ...grpc.CallOption) (grpc.ClientStream, error) {
		before(filepath.Base(m))
		return open(ctx, d, c, m, o...)
	}
	root := &cobra.Command{Use: "coordd"}
	root.SetOut(tl.t.Output())
	root.SetErr(tl.t.Output())
	root.AddCommand(commands(&settings{
		lookup:     func(string) (string, bool) { return "", false },
		connection: connection{extra: []client.Option{client.WithDialer(tl.dial), client.WithGRPC(grpc.WithChainUnaryInterceptor(unary), grpc.WithChainStreamInterceptor(stream))}},
	})...)
	root.SetArgs(strings.Fields(line + " --command-timeout 1m"))
	return root.ExecuteContext(ctx)
}

// Random bytes reach another cluster, although the first load is interrupted.
func TestLoadRandomKeys(t *testing.T) {
	from, to, random := newTool(t), newTool(t), rand.NewChaCha8([32]byte{1})
	var kvs []map[string][]byte
	for i := range 300 {
		b := make([]byte, 4+i%40)
		must.Get(random.Read(b))(t)
		kvs = append(kvs, map[string][]byte{"key": append([]byte("k/"), b[:4]...), "value": b[4:]})
	}
	ctx, interrupt := context.WithCancel(testnode.Context(t))
	defer interrupt()
	out, errOut, _ := from.run(ctx, string(must.Value(json.Marshal(map[string]any{"kvs": kvs}))), "load", "-", "--yes", "--limit=0")
	if !strings.Contains(out, "Changed 300 keys.") || strings.ContainsAny(out, "\x1b\r\a") {
		t.Fatalf("%q %s", out, errOut)
	}
	load, txns := "load --yes --delete-extra "+from.redirect("dump k/"), 0
	err := to.runIntercepted(ctx, load, func(method string) {
		if method == "Txn" {
			if txns++; txns == 2 {
				interrupt()
			}
		}
	})
	if !errors.Is(err, cli.ErrInterrupted) {
		t.Fatal(err)
	}
	to.expect(load, 0, "Changed 172 keys.")
	to.expect("get k/ --prefix --hex", 0, from.expect("get k/ --prefix --hex", 0))
	to.expect("load --yes "+from.redirect("get k/ --prefix -w json"), 0, "No key to change")
}

func TestDryRunOfAPipeSuggestsYes(t *testing.T) {
	out, errOut, _ := newTool(t).run(testnode.Context(t), `[{"key":"k","value":""}]`, "load", "-", "--dry-run")
	if !strings.Contains(out+errOut, "--yes=true") {
		t.Error(out, errOut)
	}
}

func TestLoadScopeAndLeases(t *testing.T) {
	tl := newTool(t)
	id := strings.Fields(tl.expect("lease grant 3600", 0))[1]
	for _, line := range []string{"put k/a 1", "put k/z 1", "put k0 1", "put k/ttl 1 --lease " + id, "put k/lock/" + id + " 1 --lease " + id} {
		tl.expect(line, 0)
	}
	tl.expect("dump k/", 0, "coordd dump v1 prefix k/\nk/a = 1\nk/z = 1\nend of dump\n", "2 keys of revision 6", "1 key with a lease", "1 key of locks")
	tl.expect("dump k/ --include-leased", 0, "k/a = 1\nk/ttl = 1\nk/z")
	tl.expect("dump k/ --prefix --rev 2", 0, "k/a = 1\nend")
	tl.expect("dump k/*", 0, "wildcard")
	load := "load " + tl.redirect("dump k/")
	for _, line := range []string{"put k/a 2", "put k/extra 1", "put k/z 2 --lease " + id} {
		tl.expect(line, 0)
	}
	tl.expect("load --yes --delete-extra "+tl.redirect("dump k/ --rev 99"), cli.ExitInput, "is empty", "nothing was written")
	tl.expect(load+".missing --yes", cli.ExitIO)
	tl.expect(load, cli.ExitArguments, "load cannot ask")
	tl.expect(load+" --dry-run", 0, "- 2\n    + 1\n", load+" --unchanged-since=9")
	tl.expect(load+" --yes", 0, "1 to update, 0 to delete", "add --delete-extra", "leave   k/z")
	tl.expect(load+" --yes --delete-extra --dest-prefix l/ -w json", 0, `"create":2,"update":0,"delete":0`, `"file":{"keys":2`)
	tl.expect(load+" --yes --delete-extra", 0, "delete  k/extra", "Changed 1 key.")
	tl.expect(load+" --yes --delete-extra --include-leased", 0, "delete  k/ttl", "update  k/z", "leave   k/lock/")
	tl.expect("lease revoke "+id, 0)
	tl.expect("get k --from-key", 0, "k/a\n1\nk/z\n1\nk0\n1\nl/a\n1\nl/z\n1\n")
}

func TestDumpAndLoadBesideWriters(t *testing.T) {
	tl := newTool(t)
	tl.expect("put k/a 1", 0)
	tl.expect("put k/b 1", 0)
	file := tl.redirect("dump k/")
	err := tl.runIntercepted(testnode.Context(t), "dump k/", func(method string) {
		if method == "RangeStream" {
			tl.expect("del k/ --prefix", 0)
			tl.expect("compaction 4", 0)
		}
	})
	if !strings.Contains(fmt.Sprint(err), "the dump is incomplete") {
		t.Fatal(err)
	}
	err = tl.runIntercepted(testnode.Context(t), "load --yes "+file, func(method string) {
		if method == "Range" {
			must.OK(t, os.Truncate(file, 0))
		} else if method == "Txn" {
			tl.expect("put k/a 2", 0)
		}
	})
	if !strings.Contains(fmt.Sprint(err), "the load has left 1 key") {
		t.Fatal(err)
	}
	tl.expect("get k/ --prefix", 0, "k/a\n2\nk/b\n1\n")
}

func TestLoadWithFewRights(t *testing.T) {
	tl := newTool(t)
	for _, line := range []string{
		"put k/a 1", "user add root:p", "user grant-role root root", "user add app:secret", "role add app",
		"user grant-role app app", "role grant-permission app readwrite k/ --prefix", "auth enable",
	} {
		tl.expect(line, 0)
	}
	const user = " --user app:secret"
	text, export := tl.redirect("dump k/"+user), tl.redirect("get k/ --prefix -w json"+user)
	tl.expect("load --yes --delete-extra --dest-prefix k/copy/ "+text+user, 0, "Changed 1 key.", "--user=app ")
	tl.expect("load --yes "+export+user, 0, "No key to change")
	tl.expect("load --yes --dest-prefix l/ "+text+user, cli.ExitFailed, "permission denied")

	// A denied write names its key and line, and the search for that key writes nothing.
	tl.expect("put k0 1 --user root:p", 0)
	tl.expect("put k/a 2"+user, 0)
	both := tl.redirect("dump k --user root:p")
	tl.expect("del k --prefix --user root:p", 0)
	tl.expect("role grant-permission app read k0 --user root:p", 0)
	tl.expect("load --yes "+both+user, cli.ExitFailed, `write the key "k0" or undo its change in line 4`)
	tl.expect("dump k/"+user, 0, "Dumped 0 keys")
}

func TestDumpThatPermissionsLeaveEmptyFails(t *testing.T) {
	tl := newTool(t)
	id := strings.Fields(tl.expect("lease grant 3600", 0))[1]
	for _, line := range []string{
		"put k/a 1", "user add root:p", "user grant-role root root", "user add app:secret", "role add app",
		"user grant-role app app", "role grant-permission app read k/", "auth enable",
	} {
		tl.expect(line, 0)
	}
	const dump = "dump k/ --user app:secret"
	tl.expect(dump, cli.ExitFailed, "permission denied", "single keys", "grant-permission --prefix")
	if out := must.Get(os.ReadFile(tl.redirect(dump)))(t); len(out) > 0 {
		t.Errorf("the failed dump has printed %q", out)
	}
	// A permission for an ordinary key or for a prefix may simply have no keys today.
	tl.expect("role grant-permission app read k/flag --user root:p", 0)
	tl.expect(dump, 0, "end of dump", "Dumped 0 keys", "may not read")
	tl.expect("role revoke-permission app k/flag --user root:p", 0)
	tl.expect("role grant-permission app read k/own/ --prefix --user root:p", 0)
	tl.expect(dump, 0, `only range "k/own/" "k/own0"`, "end of dump", "Dumped 0 keys", "may not read")
	tl.expect("put k/own/ttl 1 --user root:p --lease "+id, 0)
	tl.expect(dump, 0, "Dumped 0 keys", "1 key with a lease")
	tl.expect(dump+" --include-leased", 0, "Dumped 1 key", "may not read")
}
