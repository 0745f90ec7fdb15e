package ctl

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/cli"
)

// What was to be done stays in the text of an error when a call is its cause.
func TestReport(t *testing.T) {
	var out bytes.Buffer
	err := fmt.Errorf("reading the source: %w", &client.CallError{Endpoint: "a:1", Err: context.DeadlineExceeded})
	want := "Error: reading the source: context deadline exceeded\n  at endpoint a:1\n" +
		"  it did not answer in time: check with `doctor` that a majority runs, or increase --command-timeout\n"
	if code := Report(&out, err); code != cli.ExitFailed || out.String() != want {
		t.Errorf("exit %d, %s", code, &out)
	}
}

// An error has its exit code at each stage of a command.
func TestCommandsReturnExitCodes(t *testing.T) {
	t.Chdir(t.TempDir())
	for line, want := range map[string]int{
		"coordd hashkv --nothing":          cli.ExitArguments,
		"coordd secret list":               cli.ExitArguments,
		"coordd completion":                cli.ExitArguments,
		"coordd hashkv missing -w nothing": cli.ExitFeature,
		"coordd snapshot status missing":   cli.ExitIO,
		"etcdctl snapshot status":          cli.ExitArguments,
		"etcdutl snapshot status missing":  cli.ExitIO,
	} {
		own, args := &cobra.Command{Use: "coordd", SilenceErrors: true, SilenceUsage: true}, strings.Fields(line)
		own.AddCommand(append(Commands(), NewCompletion("coordd"))...)
		root := map[string]*cobra.Command{"coordd": own, "etcdctl": Etcdctl("3.7.0"), "etcdutl": Etcdutl("3.7.0")}[args[0]]
		root.SetArgs(args[1:])
		err := root.ExecuteContext(t.Context())
		if Report(io.Discard, err) != want {
			t.Errorf("%s: got %#v, want the code %d", line, err, want)
		}
	}
	var out bytes.Buffer
	err := cli.Advise(cli.Errorf(cli.ExitIO, "no room"), "make some")
	if code := Report(&out, err); code != cli.ExitIO || out.String() != "Error: no room\n  make some\n" {
		t.Errorf("a wrapped error: exit %d, %q", code, &out)
	}
}

// A member that is not ready names the reason, such as a full disk. No advice about the connection follows.
func TestReportOfWaitingMember(t *testing.T) {
	var out bytes.Buffer
	refusal := status.Error(codes.Unavailable, errs.NotReady+"make room")
	Report(&out, &client.CallError{Endpoint: "a:1", Err: context.DeadlineExceeded, Last: refusal})
	want := "Error: context deadline exceeded\n  the last attempt, at a:1, failed: " + errs.NotReady + "make room\n"
	if out.String() != want {
		t.Errorf("got %s", &out)
	}
}

// A defragmentation that outlasts its command gets no advice about keys.
func TestReportOfLongDefragmentation(t *testing.T) {
	for _, cause := range []error{context.DeadlineExceeded, context.Canceled} {
		var out bytes.Buffer
		Report(&out, leftRunning(&client.CallError{Endpoint: "a:1", Err: cause, MaybeApplied: true}, cli.Advise, defragStep))
		if text := out.String(); !strings.Contains(text, cause.Error()) || !strings.Contains(text, "continues") || strings.Contains(text, "key") {
			t.Errorf("got %s", text)
		}
	}
}

// All errors of servers have a next step for the user of a command, except those that no command causes.
func TestErrorsOfServersHaveAdvice(t *testing.T) {
	unexpected := []error{
		errs.ErrValueProvided, errs.ErrLeaseProvided, errs.ErrInvalidClientAPIVersion, errs.ErrInvalidSortOption, errs.ErrWatchCanceled,
		errs.ErrLeaseExist, errs.ErrClusterIDMismatch, errs.ErrPermissionNotGiven, errs.ErrSessionExpired, errs.ErrElectionNotLeader,
		errs.ErrElectionNoLeader, errs.ErrElectionLeaderMissing, errs.ErrNotPrimaryLessor, errs.ErrUnknownMethod, errs.ErrCanceled,
		errs.ErrNotLock, errs.ErrLockCondition, errs.ErrLockRequest,
		errs.ErrNameTooLong,                                               // has the limit
		errs.ErrInvalidDowngradeTargetVersion, errs.ErrDowngradeInProcess, // the commands add the advice
	}
	for _, err := range errs.All() {
		_, steps := cli.Explain(err)
		inText := strings.Count(err.Error(), ": ") > 1 // as in "coordd: what happened: what to do"
		if len(steps) == 0 && !inText && !slices.Contains(unexpected, error(err)) {
			t.Errorf("%v has no advice", err)
		}
	}
}

// Mistakes on the command line are errors that name the thing and the next step.
func TestMistakes(t *testing.T) {
	tl := newTool(t)
	for _, x := range []struct {
		line, stdin string
		want        []string
	}{
		{"put k -1", "", []string{"-1", "coordd put ... -- -1"}},
		{"get k -prefix", "", []string{"--prefix"}},
		{"get k --prefx", "", []string{"--prefx", "coordd get --help"}},
		{"member lst", "", []string{"lst", "did you mean list?"}},
		{"compaction 99", "", []string{"future revision", "endpoint status"}},
		{"member add m --peer-urls 127.0.0.1:2380", "", []string{"URLs are invalid", "http://HOST:PORT"}},
		{"txn", "ver(a) >= 1\n\n\n\n", []string{`">="`, "use =, !=, > or <"}},
		{"txn", "ver(a) == 1\n\n\n\n", []string{`"=="`, "use =, !=, > or <"}},
		{"txn", "\nput a \"x\n\n", []string{"quote in line 2 has no end"}},
		{"get k --endpoints=", "", []string{"--endpoints"}},
		{"get k --command-timeout -1s", "", []string{"--command-timeout is -1s", "greater than 0"}},
		{"locks --limit -1", "", []string{"--limit", "0 for no limit"}},
		{"lock list true", "", []string{"coordd locks NAME/", "coordd lock -- list"}},
		{"lock --ttl 5 list -- true", "", []string{"coordd locks NAME/"}},
		{"txn", "ver(a) = 1\n\nput a -1\n\n\n", []string{"line 3", "put ... -- -1"}},
		{"put k", strings.Repeat("x", 1700000), []string{"too large", "1.5 MiB", "--max-request-bytes"}},
		{"put k", strings.Repeat("x", 3000000), []string{"too large", "1.5 MiB", "--max-request-bytes"}},
		{"put k --max-request-bytes 9000000", strings.Repeat("x", 3000000), []string{"too large", "larger than max", "1.5 MiB", "--max-request-bytes"}},
	} {
		_, errOut, code := tl.run(t.Context(), x.stdin, strings.Fields(x.line)...)
		for _, want := range x.want {
			if code == 0 || !strings.Contains(errOut, want) {
				t.Errorf("%s: exit %d, no %q in\n%s", x.line, code, want, errOut)
			}
		}
	}
}

// The last attempt of a call that has timed out selects the advice, as a value and as the status from the wire.
func TestReportOfLastAttempt(t *testing.T) {
	for cause, want := range map[error]string{errs.ErrNoLeader: "the member has no leader", errs.ErrUnreachable: "the endpoint is a proxy"} {
		for _, last := range []error{cause, status.Error(codes.Unavailable, cause.Error())} {
			_, steps := cli.Explain(&client.CallError{Endpoint: "a:1", Err: context.DeadlineExceeded, Last: last})
			if len(steps) != 2 || !strings.HasPrefix(steps[1], want) {
				t.Errorf("%v: %q", last, steps)
			}
		}
	}
}
