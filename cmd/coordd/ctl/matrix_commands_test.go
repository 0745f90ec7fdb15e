package ctl_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/concurrency/group"
	"github.com/coordd/coordd/cmd/coordd/ctl"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
)

// transcript is the output of a command, which may still run.
type transcript struct {
	mu   sync.Mutex
	text strings.Builder
}

func (t *transcript) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.text.Write(p)
}

func (t *transcript) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.text.String()
}

// command is one run of the CLI.
type command struct {
	root           *cobra.Command
	opts           []client.Option
	stdout, stderr transcript
}

func newCommand(endpoint, user string, opts ...client.Option) *command {
	env := map[string]string{"COORDD_ENDPOINTS": endpoint, "COORDD_COMMAND_TIMEOUT": "1m", "COORDD_DIAL_TIMEOUT": "1m"}
	if user != "" {
		env["COORDD_USER"] = user + ":" + password
	}
	c := &command{root: &cobra.Command{Use: "coordd"}, opts: opts}
	c.root.AddCommand(ctl.CommandsWith(env, opts...)...)
	c.root.SetOut(&c.stdout)
	c.root.SetErr(&c.stderr)
	return c
}

// execute runs the words of a line, followed by args. Further lines are the standard input.
func (c *command) execute(ctx context.Context, lines string, args ...string) error {
	// cobra keeps flags with completions in a global map, from where the options would keep each site in memory.
	defer clear(c.opts)
	line, stdin, _ := strings.Cut(lines, "\n")
	c.root.SetIn(strings.NewReader(stdin))
	c.root.SetArgs(append(strings.Fields(line), args...))
	if code := ctl.Report(&c.stderr, c.root.ExecuteContext(ctx)); code != 0 {
		return fmt.Errorf("exit code %d: %s", code, &c.stderr)
	}
	return nil
}

func (x *cell) command(opts ...client.Option) *command {
	return newCommand(x.endpoint, x.login, append(x.options(), opts...)...)
}

// cli runs a command that must succeed, and returns its output.
func (x *cell) cli(lines string, args ...string) string {
	c := x.command()
	must.OK(x, c.execute(x.ctx, lines, args...))
	return c.stdout.String()
}

// cliFails runs a command that must fail with a text.
func (x *cell) cliFails(lines, text string) {
	x.wantText(x.command().execute(x.ctx, lines), text)
}

// cliBlocks starts a command that runs until it is interrupted.
func (x *cell) cliBlocks(lines string) (*task, *transcript) {
	c := x.command()
	return x.spawn(func(ctx context.Context) error { return c.execute(ctx, lines) }), &c.stdout
}

// wantListed checks that an output has all parts, but no neighbor and no full name.
func (x *cell) wantListed(out string, parts ...string) {
	x.wantText(out, parts...)
	if strings.Contains(out, "neighbor") || strings.Contains(out, "/app/") {
		x.Errorf("the output shows what is outside of the path: %s", out)
	}
}

func cliKeys(x *cell) {
	x.seed("app/b=2")
	equal(x, x.cli("put app/a 1 --ttl 5m"), "OK\n")
	x.wantStored("app/", "app/a=1 app/b=2")
	equal(x, x.cli("get app/ --prefix"), "app/a\n1\napp/b\n2\n")
	equal(x, x.cli("del app/ --prefix --prev-kv"), "2\napp/a\n1\napp/b\n2\n")
	x.wantStored("app/", "")
}

func cliPutTimesOut(x *cell) {
	loss := new(replyLoss)
	loss.next.Store(true)
	err := x.command(loss.option()).execute(x.ctx, "put app/a 1 --command-timeout 100ms")
	x.wantText(err, "deadline exceeded", "may")
	x.wantStored("app/", "app/a=1")
}

func cliPartialRights(x *cell) {
	old := x.seed("app/a=hidden app/my/a=1")
	x.restrict("app/my/")
	equal(x, x.cli("ls app/"), "app/my/\n")
	dump := x.cli("dump app/")
	x.wantListed(dump, "app/my/a = 1")
	x.seed("app/my/a=2 app/my/extra=3")
	x.cliFails(fmt.Sprint("revert app/ --prefix --yes --rev ", old), "permission denied")
	x.cliFails("del app/ --prefix", "permission denied")
	x.cliFails("history app/ --prefix", "permission denied")
	x.cliFails("watch app/ --prefix", "permission denied")
	x.wantStored("app/", "app/a=hidden app/my/a=2 app/my/extra=3")
	x.cli("load - --yes --delete-extra\n" + dump)
	x.wantStored("app/", "app/a=hidden app/my/a=1")
}

func cliTxn(x *cell) {
	x.seed("app/a=1")
	x.wantListed(x.cli("txn\nval(\"app/a\") = \"1\"\n\nput app/b 2\nget app/a\n\ndel app/a\n\n"), "SUCCESS", "app/a\n1")
	x.wantStored("app/", "app/a=1 app/b=2")
}

func cliLs(x *cell) {
	x.seed("app/b=1 app/dir/c=2 app/dir/d=3")
	equal(x, x.cli("ls app/"), "app/b\napp/dir/\n")
	x.wantListed(x.cli("ls --depth 3"), "app/dir/c", "app/dir/d")
}

func cliWatch(x *cell) {
	_, out := x.cliBlocks(fmt.Sprint("watch app/ --prefix --rev ", x.seed("app/a=1")))
	x.seed("app/b=2")
	elapse(moment)
	equal(x, out.String(), "PUT\napp/a\n1\nPUT\napp/b\n2\n")
}

func cliHistory(x *cell) {
	x.seed("app/a=first app/a=second app/b=third")
	must.Get(x.c.Delete(x.ctx, "app/b"))(x)
	x.wantListed(x.cli("history app/ --prefix"), "app/a", "first", "second", "app/b", "third", "delete")
}

func cliCompaction(x *cell) {
	rev := x.seed("app/a=1 app/a=2")
	elapse(moment) // the watch of the neighbors needs these revisions
	x.cli("compaction --now")
	x.wantError(errorOf(x.outside.Get(x.ctx, x.full("app/a"), client.WithRev(rev-1))), errs.ErrCompacted)
}

func cliLease(x *cell) {
	id := strings.Fields(x.cli("lease grant 2"))[1]
	x.cli("put app/a 1 --lease " + id)
	x.wantText(x.cli("lease list"), id)
	x.cliBlocks("lease keep-alive " + id)
	elapse(4 * time.Second)
	x.wantListed(x.cli("lease timetolive --keys "+id), "[app/a]")
	x.wantStored("app/", "app/a=1")
	x.cli("lease revoke " + id)
	x.wantStored("app/", "")
}

func cliOwners(x *cell) {
	x.restrict()
	x.grant(60)
	x.wantText(x.cli("lease owners"), guest)
}

func cliIsolate(x *cell) {
	x.addGuest()
	x.cli("lease isolate --leases 7 " + guest)
	equal(x, x.leaseLimit(), 7)
	x.cli("lease share " + guest)
	equal(x, x.leaseLimit(), 0)
}

func cliLock(x *cell) {
	holder, key := x.cliBlocks("lock app/lock")
	x.cliFails("lock app/lock --timeout 1s", "exit code 75")
	x.wantQueue(strings.TrimSpace(key.String()))
	waiter, key := x.cliBlocks("lock app/lock --delay 1s")
	equal(x, key.String(), "")
	must.OK(x, holder.stop())
	elapse(moment)
	x.wantListed(key.String(), "app/lock/")
	x.wantListed(x.cli("locks app/lock/"), "holder lease ")
	must.OK(x, waiter.stop())
	x.wantStored("app/", "")
}

func cliLockWithPartialRights(x *cell) {
	x.restrict("app/lock/")
	cliLock(x)
	x.cliFails("lock app/other --limit 2", "permission denied")
}

// oneJob is held while a command runs under a lock, because that uses the signals and the terminal of the process.
var oneJob sync.Mutex

// echo returns a command that prints a variable.
func echo(variable string) []string {
	if runtime.GOOS == "windows" {
		return []string{"cmd", "/c", "echo %" + variable + "%"}
	}
	return []string{"sh", "-c", "echo $" + variable}
}

func cliElectCommand(x *cell) {
	oneJob.Lock()
	defer oneJob.Unlock()
	x.wantListed(x.cli("elect --ttl 600 --try app/boss me --", echo("COORDD_LOCK_KEY")...), "app/boss/")
	x.wantStored("app/", "")
	must.OK(x, concurrency.NewElection(x.session(), "app/boss").Campaign(x.ctx, "other"))
	x.wantText(x.command().execute(x.ctx, "elect --try app/boss me --", echo("COORDD_LOCK_KEY")...), "exit code 75")
}

func cliRun(x *cell) {
	oneJob.Lock()
	defer oneJob.Unlock()
	x.seed("app/config/db/url=one")
	x.wantListed(x.cli("run --env-prefix app/config/ --", echo("KV_DB_URL")...), "one")
	if runtime.GOOS == "windows" {
		return // it has no sleep
	}

	wantRegistered := func(what string, ok func(*kvpb.KeyValue) bool) (kv *kvpb.KeyValue) {
		testbed.Until(x, what, func() bool {
			if all := x.stored("app/web/"); len(all) > 0 {
				kv = all[0]
			}
			return kv != nil && ok(kv)
		})
		return kv
	}
	ctx, interrupt := context.WithCancel(x.ctx)
	defer interrupt()
	ended := make(chan error, 1)
	go func() {
		ended <- x.command().execute(ctx, "run --register app/web/a=here --ttl 600 --drain 0 --env-prefix app/config/ --splay 0 -- sleep 600")
	}()
	first := wantRegistered("the registration", func(kv *kvpb.KeyValue) bool { return string(kv.Value) == "here" })
	x.seed("app/config/db/url=two")
	wantRegistered("the restart", func(kv *kvpb.KeyValue) bool { return kv.Lease != first.Lease })
	interrupt()
	must.OK(x, <-ended)
	x.wantStored("app/web/", "")
}

func cliLockCommand(x *cell) {
	oneJob.Lock()
	defer oneJob.Unlock()
	job := echo("COORDD_LOCK_KEY")
	x.wantListed(x.cli("lock --ttl 600 --once-per 1h app/job --", job...), "app/job/")
	equal(x, x.cli("lock --ttl 600 --once-per 1h app/job --", job...), "")
	x.wantText(pairs(x.stored("app/")...), x.full("app/job.last-run="))
	x.wantStored("app/job/", "")
}

func cliLocks(x *cell) {
	must.OK(x, mutex(x.session(), "app/lock").Lock(x.ctx))
	must.Get(concurrency.OncePer(x.ctx, x.c, "app/job", time.Second, func(context.Context) error { return nil }))(x)
	x.spawn(func(ctx context.Context) error {
		return group.New[string](x.c, "app/workers", func(error) {}).Join(ctx, "idle")
	})
	x.wantListed(x.cli("locks app/"), "app/lock", "app/job", "succeeded", "app/workers", "idle")
	elapse(2 * time.Second)
	x.cli("locks --forget app/job")
	x.wantStored("app/job", "")
}

func cliElect(x *cell) {
	leader, first := x.cliBlocks("elect app/lock one")
	_, second := x.cliBlocks("elect app/lock two")
	_, seen := x.cliBlocks("elect --listen app/lock")
	equal(x, second.String(), "")
	must.OK(x, leader.stop())
	elapse(moment)
	x.wantListed(seen.String(), "\none\n", "\ntwo\n")
	equal(x, seen.String(), first.String()+second.String())
	x.wantStored("app/", strings.Replace(second.String(), "\n", "=", 1))
}

// makeMistake changes, deletes and adds a key after "app/a=1 app/b=2".
func (x *cell) makeMistake() {
	x.seed("app/a=wrong app/extra=wrong")
	must.Get(x.c.Delete(x.ctx, "app/b"))(x)
}

func cliDumpAndLoad(x *cell) {
	x.seed("app/a=1 app/b=2")
	dump := x.cli("dump app/")
	x.wantListed(dump, "\napp/a = 1\napp/b = 2\n")
	x.makeMistake()
	x.cli("load - --yes --delete-extra\n" + dump)
	x.cli("load - --yes --dest-prefix app/copy/\n" + dump)
	x.wantStored("app/", "app/a=1 app/b=2 app/copy/a=1 app/copy/b=2")

	foreign := "coordd dump v1 prefix app/\n# coordd namespace \"elsewhere/\"\napp/z = 1\nend of dump\n"
	if x.full("") != "" {
		c := x.command()
		must.OK(x, c.execute(x.ctx, "load - --yes --delete-extra\n"+foreign))
		x.wantText(c.stderr.String(), "Warning", "elsewhere/")
		x.wantStored("app/", "app/z=1")
		return
	}
	x.cliFails("load - --yes --delete-extra\n"+foreign, "elsewhere/")
	equal(x, len(x.stored("app/")), 4)
}

func cliForbiddenDump(x *cell) {
	x.seed("app/a=1")
	x.restrict("app/empty/")
	x.cliFails("dump app/a", "permission")
	// The user cannot know whether the rest of the prefix has keys, so the empty dump names its range.
	x.wantText(x.cli("dump app/"), "only range \"app/empty/\" \"app/empty0\"\nend of dump\n")
}

// revertMistake makes a mistake, and undoes it with the flags that name the old state.
func (x *cell) revertMistake(flags ...string) {
	x.makeMistake()
	c := x.command()
	must.OK(x, c.execute(x.ctx, "revert app/ --prefix --yes", flags...))
	x.wantStored("app/", "app/a=1 app/b=2")
	if out := c.stdout.String() + c.stderr.String(); strings.Contains(out, "another cluster") {
		x.Errorf("the old state is of this cluster: %s", out)
	}
}

func cliRevert(x *cell) {
	x.revertMistake("--rev", fmt.Sprint(x.seed("app/a=1 app/b=2")))
}

func cliRevertFromSnapshot(x *cell) {
	x.seed("app/a=1 app/b=2")
	file := filepath.Join(x.TempDir(), "snapshot.db")
	must.OK(x, os.WriteFile(file, x.readSnapshot(x.outside.Snapshot(x.ctx, "")), 0o600))
	x.revertMistake("--from-snapshot", file)
}

func cliRevertFromArchive(x *cell) {
	rev := x.seed("app/a=1 app/b=2")
	elapse(5 * time.Second)
	x.revertMistake("--from-backup", x.archive, "--rev", fmt.Sprint(rev))
}

// The namespace of a client applies to both sides of the command, and that of a proxy to one.
func cliMirror(x *cell) {
	login := ""
	if x.login != "" {
		login = " --dest-user " + x.login + ":" + password
	}
	must.Get(x.otherCluster().Put(x.ctx, x.namespace+"source/a", "1"))(x)
	x.cliBlocks("make-mirror " + x.endpoint + login + " --endpoints other:2379 --prefix source/ --dest-prefix app/from/")
	x.wantStored("app/", "app/from/a=1")

	x.cliBlocks("make-mirror other:2379 --prefix app/from/ --dest-prefix back/")
	equal(x, pairs(must.Get(x.other.outside.Get(x.ctx, x.namespace+"back/a"))(x).Kvs...), x.namespace+"back/a=1")

	x.cliFails("make-mirror "+x.endpoint+login+" --prefix app/from/ --dest-prefix app/ --delete-extra", "overlap in one cluster")
	x.wantStored("app/", "app/from/a=1")
}

func cliRender(x *cell) {
	x.seed("app/a=1 app/b=2")
	template := filepath.Join(x.TempDir(), "template")
	file := template + ".out"
	must.OK(x, os.WriteFile(template, []byte(`{{key "a"}}{{range list ""}} {{.Key}}={{.Value}}{{end}}`), 0o600))
	flags := "--prefix app/ --template " + template + ":" + file
	x.cli("render --once " + flags)
	equal(x, string(must.Get(os.ReadFile(file))(x)), "1 a=1 b=2")

	x.cliBlocks("render " + flags)
	x.seed("app/c=3")
	elapse(time.Second)
	equal(x, string(must.Get(os.ReadFile(file))(x)), "1 a=1 b=2 c=3")
}
