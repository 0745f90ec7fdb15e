package main

// This file runs each command with names that would control a terminal.

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testport"
)

const (
	// oddText is the name of the member, and of all users, roles, locks, keys and files.
	oddText = "-a b'\"$(c)é\\\n" + oddWord + "\x1b]0;t\a\x7f\u009b\u202e"
	// oddShown is oddText on a terminal.
	oddShown = `-a b'"$(c)é\\n` + oddWord + `\x1b]0;t\a\x7f\u009b\u202e`
	// oddWord is the part of oddText that all ways of quoting keep.
	oddWord = "forged"
)

// outcome is what a command does with the name.
type outcome int

const (
	shows   outcome = iota // It succeeds, and prints the name escaped or quoted.
	fails                  // It fails, and prints the name escaped or quoted.
	raw                    // It succeeds, and prints oddText to a pipe, and oddShown to a terminal.
	value                  // It succeeds, and prints oddText to both.
	goesOn                 // It prints the name escaped or quoted, and then asks for an interrupt.
	rawOn                  // It is like raw, but runs until it is interrupted.
	judges                 // It is like shows, with any exit code.
	silent                 // It succeeds, and need not print the name.
	refuses                // It fails, and need not print the name.
)

// nameRow is a command line. In it, NAME is oddText, KEY also has an invalid byte, and DIR is a folder of such a name.
// What follows a < is the standard input.
type nameRow struct {
	outcome
	line string
}

// printNoNames are the commands that print no names.
var printNoNames = []string{
	"alarm disarm", "alarm list", "auth disable", "auth enable", "auth status", "check datascale", "check perf",
	"completion", "downgrade cancel", "help", "sample-config", "version",
}

// whileRunning are the rows for a running member, which holds the lock KEY/lock. Each builds on those before it.
var whileRunning = []nameRow{
	{silent, "put -- KEY/a NAME"},
	{value, "get --print-value-only -- KEY/a"},
	{silent, "put -- KEY/a 1"},
	{raw, "put --prev-kv -- KEY/a 2"},
	{silent, "put --ttl 600 /KEY 1"},
	{raw, "get -- KEY/a"},
	{shows, "get -w fields -- KEY/a"},
	{raw, "txn -i < \nget --from-key --keys-only !\n\n\n"},
	{rawOn, "watch --rev 1 --prefix /KEY"},
	{shows, "ls --tree"},
	{shows, "history -- KEY/a"},
	{shows, "dump -- KEY/"},
	{shows, "load --dry-run --dest-prefix KEY/ DIR/dump"},
	{fails, "load --yes DIR/missing"},
	{shows, "revert --rev 1 --prefix --dry-run -- KEY/"},
	{fails, "compaction -- NAME"},

	{raw, "lease timetolive --keys --of-key /KEY"},
	{silent, "lease grant --name holder 600"},
	{fails, "lease grant -- NAME"},
	{fails, "lease keep-alive -- NAME"},
	{fails, "lease revoke -- NAME"},
	{silent, "lease list --owner"},
	{rawOn, "lock -- KEY/other"},
	{fails, "lock --try -- KEY/lock true"},
	{fails, "lock -- KEY/other DIR/missing"},
	{silent, "lock --once-per 1h --holder NAME -- KEY/job true"},
	{shows, "locks"},
	{shows, "locks -w table"},
	{shows, "locks -w fields"},
	{rawOn, "elect -- KEY/election 1"},
	{shows, "run --env-prefix KEY/none/ -- true"},
	{fails, "run -- DIR/missing"},

	{raw, "user add --no-password -- NAME"},
	{raw, "role add -- NAME"},
	{raw, "role grant-permission --prefix -- NAME read KEY/"},
	{raw, "user grant-role -- NAME NAME"},
	{raw, "user list"},
	{raw, "user get -- NAME"},
	{raw, "user get --detail -- NAME"},
	{raw, "role list"},
	{raw, "role get -- NAME"},
	{shows, "lease isolate -- NAME"},
	{shows, "lease owners"},
	{shows, "lease share -- NAME"},
	{fails, "tenant add --keys 9 --no-password --prefix KEY/t/ -- NAME"},
	{raw, "role revoke-permission --prefix -- NAME KEY/"},
	{raw, "user revoke-role -- NAME NAME"},
	{raw, "role delete -- NAME"},
	{raw, "user delete -- NAME"},
	{fails, "tenant add --keys 9 --no-password --prefix KEY/ -- NAME"},
	{shows, "tenant add --keys 9 --inherit --prefix KEY/ -- NAME < pw\npw\n"},
	{silent, "user passwd -- NAME < pw\npw\n"},
	{shows, "quota set --keys 1 -- KEY/"},
	{fails, "put -- KEY/b 1"},
	{shows, "tenant list"},
	{refuses, "tenant remove -- NAME"},
	{shows, "quota list"},
	{shows, "quota list -w table"},
	{fails, "credentials --revoke -- NAME"},

	{judges, "status"},
	{judges, "doctor"},
	{shows, "top --interval 100ms"},
	{shows, "quota delete -- KEY/"},
	{raw, "member list"},
	{raw, "member list -w table"},
	{shows, "member add --learner --peer-urls PEER -- NAME2"},
	{fails, "member promote -- NAME3"},
	{fails, "member update --peer-urls PEER -- NAME3"},
	{shows, "member remove --if-exists -- NAME3"},
	{fails, "move-leader -- NAME3"},
	{refuses, "downgrade validate -- NAME"},
	{refuses, "downgrade enable -- NAME"},
	{fails, "endpoint health --cacert DIR/missing"},
	{fails, "endpoint status --cacert DIR/missing"},
	{fails, "endpoint hashkv --cacert DIR/missing"},
	{fails, "console --cacert DIR/missing"},
	{fails, "make-mirror --dest-cacert DIR/missing URL"},
	{fails, "render --once --prefix KEY/ --template DIR/missing:DIR/rendered"},
	{shows, "bench put --operations 1 --clients 1 --prefix NAME/bench/"},
	{fails, "gateway start --credentials DIR/missing"},
	{fails, "grpc-proxy start --credentials DIR/missing"},
	{raw, "snapshot save DIR/saved.db"},
	{raw, "del --prev-kv -- KEY/a"},
}

// afterStop are the rows for the files of that member.
var afterStop = []nameRow{
	{silent, "snapshot status --peer-urls DIR/saved.db"},
	{shows, "snapshot verify DIR/saved.db"},
	{shows, "snapshot convert --for-etcd 3.6 DIR/saved.db DIR/etcd.db"},
	{raw, "snapshot restore --data-dir DIR/restored DIR/saved.db"},
	{shows, "check data DIR/data"},
	{fails, "hashkv DIR/missing"},
	{raw, "defrag --data-dir DIR/data"},
	{fails, "migrate --target-version 3.7 --data-dir DIR/missing"},
	{judges, "doctor --data-dir DIR/data"},
	{fails, "doctor --data-dir DIR/missing"},
	{fails, "overrule --dry-run --data-dir DIR/data"},
	{judges, "abort-takeover --data-dir DIR/data"},
	{shows, "remove-damaged --data-dir DIR/data"},
	{fails, "import --from data --from-wal-dir DIR/missing --data-dir DIR/imported"},
	{fails, "rebuild --dry-run --data-dir DIR/data"},
	{shows, "rebuild --dry-run --force --data-dir DIR/data"},
	{fails, "rebuild --dry-run --data-dir DIR/data --from DIR/restored"},
	{fails, "rejoin --dry-run --data-dir DIR/data --env-file DIR/missing"},
	{fails, "backup list DIR/missing"},
	{fails, "backup verify DIR/missing"},
	{fails, "backup restore --to-snapshot DIR/new DIR/missing"},
	{fails, "backup choose --position POINT DIR/missing"},
	{fails, "backup delete --position POINT DIR/missing"},
	{fails, "backup open DIR/missing"},
	{shows, "secret new DIR/secret"},
	{shows, "secret add DIR/secret"},
	{fails, "secret remove -- DIR/secret NAME"},
	{fails, "secret list DIR/missing"},
	{fails, "secret status DIR/missing"},
	{fails, "manual -- commands#NAME"},
	{fails, "cluster --size 1 --base-port PORT --data-dir DIR/dump"},
	{fails, "cluster chaos --data-dir DIR/cluster"},
	{fails, "cluster kill m1 --data-dir DIR/cluster"},
	{fails, "cluster pause m1 --data-dir DIR/cluster"},
	{fails, "cluster restore --data-dir DIR/cluster"},
	{fails, "cluster resume --data-dir DIR/cluster"},
	{fails, "cluster start --data-dir DIR/cluster"},
	{fails, "cluster stop m1 --data-dir DIR/cluster"},
	{fails, "cluster wipe m1 --data-dir DIR/cluster"},
	{fails, "--config-file DIR/missing"},
	{fails, "--NAME"},
	{fails, "get NAME"},
}

func TestEachCommandHasARowWithNames(t *testing.T) {
	root := newRoot(io.Discard, io.Discard)
	covered := map[*cobra.Command]bool{}
	for _, row := range slices.Concat(whileRunning, afterStop) {
		c, _, _ := root.Find(strings.Fields(row.line))
		covered[c] = true
	}
	var visit func(*cobra.Command)
	visit = func(parent *cobra.Command) {
		for _, c := range parent.Commands() {
			path := strings.TrimPrefix(c.CommandPath(), "coordd ")
			if !c.HasSubCommands() && !c.Hidden && covered[c] == slices.Contains(printNoNames, path) {
				t.Errorf("the command %s must either have a row, or be in printNoNames", path)
			}
			visit(c)
		}
	}
	visit(root)
}

func TestNamesStayText(t *testing.T) {
	testenv.SkipLong(t)
	t.Run("pipe", func(t *testing.T) { runNameRows(t, false) })
	t.Run("terminal", func(t *testing.T) { runNameRows(t, true) })
}

// runNameRows starts a member, and runs all rows.
func runNameRows(t *testing.T, terminal bool) {
	key := oddText + "\xff"
	dir := filepath.Join(t.TempDir(), oddText)
	must.OK(t, os.Mkdir(dir, 0o700))
	dump := "coordd dump v1 prefix a/\na/new = 1\nend of dump\n"
	must.OK(t, os.WriteFile(filepath.Join(dir, "dump"), []byte(dump), 0o600))
	t.Chdir(dir)
	flags, url := serverFlags(t)
	t.Setenv("COORDD_ENDPOINTS", url)
	flags[slices.Index(flags, "--data-dir")+1] = filepath.Join(dir, "data")
	log, done, stop := background(t, append(flags, "--name="+oddText, "--log-format=console", "--bcrypt-cost=4")...)
	defer stop()
	log.wait(t, "ready to serve", 1, done)
	held, done, release := background(t, "lock", "--ttl=600", "--holder="+oddText, "--", key+"/lock")
	defer release()
	held.wait(t, oddWord, 1, done)

	port := testport.Reserve(t, 3)
	words := strings.NewReplacer(
		"NAME", oddText,
		"KEY", key,
		"DIR", dir,
		"URL", url,
		"POINT", archive.Position{Origin: 1, Index: 1, Print: 1}.String(),
		"PORT", fmt.Sprint(port),
		"PEER", fmt.Sprint("http://127.0.0.1:", port+2),
	)
	runAll := func(rows []nameRow) {
		for _, row := range rows {
			row.check(t, words, terminal)
		}
	}
	runAll(whileRunning)
	release()
	stop()
	runAll(afterStop)
	if !testing.Short() { // The cluster waits for 5 s, because the test has reserved its port.
		runAll([]nameRow{{goesOn, "cluster --size 1 --base-port PORT --data-dir DIR/cluster"}})
	}
	if text := log.String(); controls(text) || !strings.Contains(text, oddWord) {
		t.Errorf("the log of the member does not show its name as text: %q", text)
	}
}

// controls reports whether a text has a part of an odd name that a terminal would obey.
func controls(text string) bool {
	return !utf8.ValidString(text) || strings.Contains(text, "\n"+oddWord) || strings.Contains(text, "\x1b]0") ||
		strings.ContainsAny(text, "\a\x7f\u009b\u202e")
}

// check runs the command of a row, and checks its output.
func (row nameRow) check(t *testing.T, words *strings.Replacer, terminal bool) {
	line, input, _ := strings.Cut(row.line, " < ")
	args := []string{"coordd"}
	for word := range strings.FieldsSeq(line) {
		args = append(args, words.Replace(word))
	}
	until := map[outcome]string{goesOn: "Interrupt with ^C", rawOn: oddWord}[row.outcome]
	code, stdout, stderr := runOnStreams(t, terminal, until, input, args)
	isRaw := row.outcome == raw || row.outcome == rawOn
	staysRaw := row.outcome == value || isRaw && !terminal
	var problem string
	switch {
	case until == "" && row.outcome != judges && (code != 0) != (row.outcome == fails || row.outcome == refuses):
		problem = fmt.Sprint("has the exit code ", code)
	case controls(stderr), controls(stdout) && !staysRaw:
		problem = "lets a name control the terminal"
	case staysRaw && !strings.Contains(stdout, oddText):
		problem = "does not print the name byte for byte"
	case isRaw && terminal && !strings.Contains(stdout, oddShown):
		problem = "changes more of the name than its control characters"
	case row.outcome != silent && row.outcome != refuses && !strings.Contains(stdout+stderr, oddWord):
		problem = "does not print the name"
	default:
		return
	}
	t.Errorf("%s %s:\nstdout: %q\nstderr: %q", line, problem, stdout, stderr)
}

// runOnStreams runs the program with a pipe or a pseudo-terminal for each standard stream. If until is set, it
// interrupts the program when that text appears.
func runOnStreams(t *testing.T, terminal bool, until, input string, args []string) (code int, stdout, stderr string) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if input != "" {
		read, write := openStream(t, terminal)
		if terminal {
			read, write = write, read
		}
		must.Get(write.WriteString(input))(t)
		defer func(before *os.File) { os.Stdin = before }(os.Stdin)
		defer read.Close()
		defer write.Close()
		os.Stdin = read
	}
	var readers sync.WaitGroup
	collect := func(text *string) *os.File {
		outside, inside := openStream(t, terminal)
		readers.Go(func() {
			defer outside.Close()
			piece := make([]byte, 4096)
			// A terminal ends with an error when nobody has it open.
			for n, err := outside.Read(piece); err == nil; n, err = outside.Read(piece) {
				if *text += string(piece[:n]); until != "" && strings.Contains(*text, until) {
					cancel()
				}
			}
		})
		return inside
	}
	out, errs := collect(&stdout), collect(&stderr)
	code = run(ctx, args, nil, out, errs)
	must.OK(t, cmp.Or(out.Close(), errs.Close()))
	readers.Wait()
	return code, strings.ReplaceAll(stdout, "\r\n", "\n"), strings.ReplaceAll(stderr, "\r\n", "\n")
}

// openStream returns the end of a pipe or of a pseudo-terminal that the test reads, and the end that a program writes.
func openStream(t *testing.T, terminal bool) (outside, inside *os.File) {
	if terminal {
		outside, inside = openTerminal(t)
		must.OK(t, unix.IoctlSetWinsize(int(inside.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: 50, Col: 200}))
		return outside, inside
	}
	outside, inside, err := os.Pipe()
	must.OK(t, err)
	return outside, inside
}
