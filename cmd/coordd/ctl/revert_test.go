package ctl

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

// expect runs a command line, and checks its exit code and parts of its output. It returns the output.
func (tl *tool) expect(line string, code int, parts ...string) string {
	tl.t.Helper()
	out, errOut, got := tl.run(testnode.Context(tl.t), "", strings.Fields(line)...)
	out += errOut
	for _, part := range append(parts, "") {
		if got != code || !strings.Contains(out, part) {
			tl.t.Fatalf("%s: want exit %d and %q, got exit %d:\n%s", line, code, part, got, out)
		}
	}
	return out
}

func TestRevertFromSnapshot(t *testing.T) {
	tl, other := newTool(t), newTool(t)
	path := filepath.Join(tl.dir, "backup.db")
	for _, line := range []string{"put k/a 1", "put k/a 2", "put l 1", "snapshot save " + path, "del k/a", "put k/b 1", "put l 2", "compaction 7"} {
		tl.expect(line, 0)
	}
	saved, err := os.ReadFile(path)
	must.OK(t, err)
	from := "revert k/ --prefix --from-snapshot " + path
	if out := tl.expect(from+" --yes", 0, "Back to revision 4", "Reverted 2 keys."); strings.Contains(out, "Warning") {
		t.Fatal(out)
	}
	tl.expect("get k --from-key", 0, "k/a\n2\nl\n2\n")
	tl.expect(from+" --rev 2 --dry-run", 0, "- 2\n    + 1\n")
	tl.expect(from+" --rev 5 --yes", cli.ExitFailed, "revisions from 1 to 4")
	out := tl.expect(from+" --unchanged-since 5 --yes", cli.ExitFailed, "cannot apply --unchanged-since 5",
		"--prefix --only-missing=true\n", "and delete later keys, look at a preview without --unchanged-since")
	if strings.Contains(out, "--yes") || strings.Contains(out, "the preview") {
		t.Fatal(out)
	}
	other.expect(from+" --dry-run", 0, "Warning: the snapshot is from another cluster") // it has the same ids
	for _, line := range []string{"put k/old 1", "put k/a 2", "put k/a 3", "put k/new 1"} {
		other.expect(line, 0)
	}
	// A key that differs only in its lease, as after a rebuild, has no other value.
	other.expect("put l 1 --lease "+strings.Fields(other.expect("lease grant 3600", 0))[1], 0)
	if out := other.expect("revert l --only-missing --dry-run --from-snapshot "+path, 0); strings.Contains(out, "other values") {
		t.Fatal(out)
	}
	other.expect(from+" --only-missing --dry-run", 0,
		"other values for 1 key, which may be newer or older, and are not copied: k/a. ",
		"Deletions are not copied: k/old.\n")
	if now, err := os.ReadFile(path); err != nil || !bytes.Equal(now, saved) {
		t.Fatalf("the snapshot has changed: %v", err)
	}
	saved[len(saved)/2]++
	must.OK(t, os.WriteFile(path, saved, 0o600))
	tl.expect(from+" --yes", cli.ExitFailed, "is damaged")
	tl.expect(from+".missing --yes", cli.ExitIO)
}

// Both commands need only the permissions for their keys, and print no password.
func TestUndoWithFewRights(t *testing.T) {
	tl := newTool(t)
	lease := strings.Fields(tl.expect("lease grant 3600", 0))[1]
	ended := strings.Fields(tl.expect("lease grant 3600", 0))[1]
	for _, line := range []string{
		"put other 1", "put rw/a 1 --lease " + lease, "put rw/b 1 --lease " + ended, "put ro/a 1", "compaction 4", "del r --prefix", "lease revoke " + ended,
		"user add root --no-password", "user grant-role root root", "user add ann:secret", "role add app", "user grant-role ann app",
		"role grant-permission app readwrite rw/ --prefix", "role grant-permission app read ro/ --prefix", "auth enable",
	} {
		tl.expect(line, 0)
	}
	const ann = " --user ann:secret"
	tl.expect("history rw/ --prefix"+ann, 0, "compacted at revision 4", "revision 6  deleted  rw/b")
	tl.expect("history rw/none"+ann, 0, "No versions")
	tl.expect("history other"+ann, cli.ExitFailed, "permission denied")
	out := tl.expect("revert rw/ --prefix --rev 5 --include-leased --yes"+ann, 0,
		"leave   rw/b  (lease has ended)", "Reverted 1 key.", "--user=ann ")
	out += tl.expect("revert ro/ --prefix --rev 5 --yes --user ann --password secret", cli.ExitFailed, "permission denied", "at least 0 of 1 key", "--unchanged-since=7")
	if strings.Contains(out, "secret") {
		t.Fatal(out)
	}
}

// runWithInput runs a command with its own input, and a function that sees each write to the standard error.
func (tl *tool) runWithInput(ctx context.Context, in *os.File, onError func(text string), args ...string) error {
	root := &cobra.Command{Use: "coordd"}
	root.SetIn(in)
	root.SetOut(new(bytes.Buffer))
	root.SetErr(noting(onError))
	root.AddCommand(commands(&settings{
		lookup:     func(string) (string, bool) { return "", false },
		connection: connection{extra: []client.Option{client.WithDialer(tl.dial)}},
	})...)
	root.SetArgs(args)
	return root.ExecuteContext(ctx)
}

// noting is a writer that calls a function.
type noting func(text string)

func (n noting) Write(b []byte) (int, error) {
	n(string(b))
	return len(b), nil
}

// The command that an interrupted revert prints continues it, and keeps later changes.
func TestRevertContinues(t *testing.T) {
	tl := newTool(t)
	for _, line := range []string{"put k/a 1", "put k/b 1", "del k/ --prefix"} {
		tl.expect(line, 0)
	}
	ctx, interrupt := context.WithCancel(testnode.Context(t))
	defer interrupt()
	var last string
	err := tl.runWithInput(ctx, os.Stdin, func(text string) { last = text; interrupt() }, "revert", "k/", "--prefix", "--rev", "3", "--yes")
	_, again, found := strings.Cut(last, "continue with: coordd ")
	if !errors.Is(err, cli.ErrInterrupted) || !found {
		t.Fatalf("got %v, %q", err, last)
	}
	tl.expect("put k/a 2", 0)
	tl.expect(again, cli.ExitFailed, "leave   k/a  (changed after revision 4)", "Reverted 1 key.")
	tl.expect("get k/ --prefix", 0, "k/a\n2\nk/b\n1\n")
}

// --only-missing undoes a deletion and keeps later writes, also from a snapshot and in the commands that it prints.
func TestRevertOnlyMissing(t *testing.T) {
	tl := newTool(t)
	path := filepath.Join(tl.dir, "backup.db")
	for _, line := range []string{
		"put k/a 1", "put k/b 1", "snapshot save " + path, "del k/ --prefix", "put k/b 2", "put k/c 2",
	} {
		tl.expect(line, 0)
	}
	const revert, want = "revert k/ --prefix --only-missing ", "k/a\n1\nk/b\n2\nk/c\n2\n"
	out := tl.expect(revert+"--rev 3 --dry-run", 0, "1 key to create, 0 to update, 0 to delete", "leave   k/b  (exists")
	_, printed, _ := strings.Cut(out, "To make these changes:\n  coordd ")
	tl.expect(printed+" --yes", 0, "Reverted 1 key.", "Left out: 2 keys", "continue it with:\n  coordd revert k/ --only-missing")
	tl.expect("get k/ --prefix", 0, want)

	tl.expect("del k/a", 0)
	tl.expect(printed+" --yes", 0, "No key to change", "Left out: 3 keys")
	tl.expect("compaction 8", 0)
	tl.expect(revert+"--rev 3 --unchanged-since 4 --yes", cli.ExitFailed,
		"--only-missing --prefix --rev=3 --unchanged-since=4 --from-snapshot=FILE",
		"--only-missing --prefix --rev=3 --unchanged-since=4 --from-backup=URL")
	tl.expect(revert+"--yes -w json --from-snapshot "+path, 0, `"reverted":1`, `"conflict":0`, `"kept":2`)
	tl.expect("get k/ --prefix", 0, want)
}

func TestUndoOnlyInCoordd(t *testing.T) {
	for _, root := range []*cobra.Command{Etcdctl("3.7.0"), Etcdutl("3.7.0")} {
		for _, c := range root.Commands() {
			if c.Name() == "history" || c.Name() == "revert" {
				t.Errorf("%s has the command %s", root.Name(), c.Name())
			}
		}
	}
}

// A released lock stays free, and the command says so.
func TestRevertLeavesLocks(t *testing.T) {
	tl := newTool(t)
	id := strings.Fields(tl.expect("lease grant 3600", 0))[1]
	lock := "k/lock/" + strings.TrimLeft(id, "0")
	for _, line := range []string{"put k/config v", "put k/record v --lease " + id, "put " + lock + " v --lease " + id, "del k/ --prefix"} {
		tl.expect(line, 0)
	}
	const line = "revert k/ --prefix --rev 4 --yes"
	tl.expect(line, 0, "Reverted 1 key.", "leave   k/record  (has or had a lease)", "--include-leased changes them")
	tl.expect(line+" --include-leased", 0, "Reverted 1 key.", "create  k/record", "leave   "+lock,
		"Left out: 1 key (part of a lock or an election).", "--include-leased --prefix --rev=4 --yes --unchanged-since")
	tl.expect(line+" -w json", 0, `"reverted":0`, `"lock":1,"leased":0`)
	tl.expect(line+" --include-locks", 0, "create  "+lock, "Reverted 1 key.")
}

// A leasing key is not called a lock, and its line names the flag that reverts it.
func TestRevertExplainsClaims(t *testing.T) {
	tl := newTool(t)
	id := strings.Fields(tl.expect("lease grant 3600", 0))[1]
	tl.expect("put k/claim REVOKE --lease "+id, 0)
	tl.expect("del k/claim", 0)
	const line = "revert k/ --prefix --rev 2 --yes"
	out := tl.expect(line, 0, "leave   k/claim  (has a lease, and may be a claim; see --include-locks)",
		"Left out: 1 key (has a lease, and may be a claim).")
	out += tl.expect(line+" --include-locks", 0, "create  k/claim  (has a lease, and may be a claim)",
		"include 1 key that may be claims")
	if strings.Contains(out, "election") {
		t.Errorf("a claim is called a lock: %s", out)
	}
}

// Only a user from whom isolation can hide a lease is referred to root.
func TestRevertRefersToRoot(t *testing.T) {
	tl := newTool(t)
	tl.expect("put k/a 1 --ttl 1h", 0)
	tl.expect("del k/a", 0)
	check := func(login string, want bool) {
		t.Helper()
		out := tl.expect("revert k/ --prefix --rev 2 --include-locks --yes"+login, 0, "Left out: 1 key (lease has ended)")
		if strings.Contains(out, "Root can revert") != want {
			t.Errorf("with %q: %s", login, out)
		}
	}
	check("", false)
	for _, line := range []string{
		"user add root:p", "user grant-role root root", "user add admin:p", "user grant-role admin root",
		"user add app:p", "role add app", "user grant-role app app", "role grant-permission app readwrite k/ --prefix",
		"auth enable",
	} {
		tl.expect(line, 0)
	}
	check(" --user root:p", false)
	check(" --user admin:p", false)
	check(" --user app:p", true)
}
