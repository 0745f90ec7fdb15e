package ctl

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/doctor"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/internal/test/testport"
	"github.com/coordd/coordd/secret"
)

// onlineCommands has arguments for each command that uses a cluster. Those after a + get an answer
// without a quorum, too, or need TLS.
const onlineCommands = `
get k
get k --stream
+ get k --consistency s
put k v
del k
txn
compaction 1
watch k
watch -i
+ status
+ doctor
+ top
+ console
+ secret status SECRET
+ credentials u --revoke --secret-file SECRET
history k
revert k --rev 1 --yes
ls
dump k
load - --yes
lease grant 10
lease revoke 1
lease timetolive 1
+ lease list
lease keep-alive 1
lease keep-alive 1 --once
member list
member add m4 --peer-urls http://127.0.0.1:1
member remove 1
member update 1 --peer-urls http://127.0.0.1:1
+ member promote 1
endpoint health
+ endpoint status
+ endpoint hashkv
+ endpoint health --cluster
quota set p/ --keys 1
quota list
quota delete p/
lease owners
lease isolate u
lease share u
tenant add u:pw --keys 1
tenant list
tenant remove u --yes
alarm list
alarm disarm
move-leader 1
downgrade validate 3.6
downgrade enable 3.6
downgrade cancel
+ defrag
snapshot save FILE
+ snapshot save FILE --allow-stale
lock a
locks
elect a b
elect a --listen
make-mirror 127.0.0.1:1
render --once --prefix p/ --template SECRET:FILE
bench put
auth enable
auth disable
auth status
user add u:p
user delete u
user get u
user list
user passwd u
user grant-role u r
user revoke-role u r
role add r
role delete r
role get r
role list
role grant-permission r read k
role revoke-permission r k
check perf
check datascale
`

// deadPort returns an address at which nobody listens. No other test gets the port during the test.
func deadPort(t *testing.T) string {
	t.Helper()
	return testport.Address(t)
}

// silentPort returns an address that accepts connections and never answers.
func silentPort(t *testing.T) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0") // the system accepts the connections
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	return ln.Addr().String()
}

// Each command that cannot reach a cluster ends by itself, and names the endpoint and the next step.
func TestUnreachable(t *testing.T) {
	testenv.SkipLong(t)
	dial := new(net.Dialer).DialContext
	for name, endpoint := range map[string]string{"nobody listens": deadPort(t), "nobody answers": silentPort(t)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			checkUnreachable(t, dial, endpoint, false)
		})
	}
	t.Run("no quorum", func(t *testing.T) {
		t.Parallel()
		nodes := testnode.Cluster(t, 2, func(_ string, dial testnode.Dial) testnode.Dial { return dial })
		if err := nodes[1].Close(); err != nil {
			t.Fatal(err)
		}
		for leader := range nodes[0].LeaderChanges(testnode.Context(t)) {
			if leader == 0 {
				break
			}
		}
		checkUnreachable(t, func(ctx context.Context, _, address string) (net.Conn, error) {
			return nodes[0].Dialer()(ctx, address)
		}, "m0:2379", true)
	})
}

// If all members are down, doctor says so, and names the commands for lost disks.
func TestDoctorWithoutAnswers(t *testing.T) {
	endpoints := deadPort(t) + "," + deadPort(t)
	_, output, code := new(tool).runWith(testnode.Context(t), new(net.Dialer).DialContext,
		"doctor", "--endpoints", endpoints, "--dial-timeout", "100ms", "--command-timeout", "200ms")
	for _, want := range []string{"--endpoints", "none of the 2 endpoints answers", "coordd rebuild --dry-run", "coordd rejoin"} {
		if code != cli.ExitFailed || !strings.Contains(output, want) {
			t.Errorf("want %q, got exit %d:\n%s", want, code, output)
		}
	}
}

// A member that waits names its own steps. Doctor neither repeats them, nor adds those of a rebuild.
func TestDoctorWhileMembersWait(t *testing.T) {
	waits := func(name, reason string) doctor.Answer {
		err := errors.New(errs.NotReady + name + reason)
		return doctor.Answer{Endpoint: name + ":1", Err: &client.CallError{Endpoint: name + ":1", Err: err}}
	}
	const besideBackups, nameTaken = " has backups. Run coordd rebuild", " has a taken name. Run coordd member remove"
	answers := []doctor.Answer{waits("a", besideBackups), waits("b", besideBackups), waits("c", nameTaken)}
	text := fmt.Sprintln(cli.Explain(withDisasterSteps(undescribed(answers), answers)))
	for _, part := range []string{"a has backups", "b has backups", "rebuild", "member remove"} {
		if strings.Count(text, part) != 1 {
			t.Errorf("want %q once:\n%s", part, text)
		}
	}
}

// With several endpoints, the one of the last attempt does not explain the failure, so the advice names the quorum.
func TestSeveralEndpointsFail(t *testing.T) {
	refused := &client.CallError{Endpoint: "b:1", Err: context.DeadlineExceeded, Last: syscall.ECONNREFUSED}
	for endpoints, want := range map[string]string{"a:1,b:1": "lost its quorum", "b:1": "no server listens"} {
		cn := &connection{endpoints: strings.Split(endpoints, ",")}
		_, steps := cli.Explain(cn.advise(cn.suspectQuorum(refused)))
		if len(steps) != 2 || !strings.Contains(steps[0], "at b:1") || !strings.Contains(steps[1], want) {
			t.Errorf("%s: want the last attempt and %q, got %q", endpoints, want, steps)
		}
	}
}

// nextStep matches the advice in errors about the connection.
var nextStep = regexp.MustCompile("--endpoints|--command-timeout|`doctor`")

// checkUnreachable runs all commands. If a member runs, it leaves out those that need no quorum.
func checkUnreachable(t *testing.T, dial func(context.Context, string, string) (net.Conn, error), endpoint string, running bool) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "x.db")
	secretFile := filepath.Join(t.TempDir(), "secret")
	must.OK(t, os.WriteFile(secretFile, secret.New(), 0o600))
	files := strings.NewReplacer("FILE", file, "SECRET", secretFile)
	var wg sync.WaitGroup
	defer wg.Wait()
	for line := range strings.Lines(strings.TrimSpace(onlineCommands)) {
		line, local := strings.CutPrefix(strings.TrimSpace(line), "+ ")
		if local && running {
			continue
		}
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			args := append(strings.Fields(files.Replace(line)), "--endpoints", endpoint, "--dial-timeout", "200ms", "--command-timeout", "300ms")
			input := "password\n"
			if line == "txn" {
				input = "\nput k v\n\n\n"
			} else if args[0] == "load" {
				input = `[{"key":"k","value":""}]`
			}
			_, output, code := (&tool{stdin: input}).runWith(ctx, dial, args...)
			if ctx.Err() != nil {
				t.Errorf("%s: did not end", line)
			} else if code != cli.ExitFailed || !strings.Contains(output, endpoint) || !nextStep.MatchString(output) {
				t.Errorf("%s: exit %d\n%s", line, code, output)
			}
		})
	}
}

// TestOnlineCommands checks that onlineCommands has all commands that use a cluster.
func TestOnlineCommands(t *testing.T) {
	var visit func(c *cobra.Command, path string)
	visit = func(c *cobra.Command, path string) {
		// rejoin looks for its cluster on real peer ports, so tests/archive runs it without a cluster.
		// run must not end because of an outage.
		if _, ok := c.Annotations[onlyFiles]; ok || path == "rejoin" || path == "run" {
			return
		}
		if !c.HasSubCommands() && !regexp.MustCompile(`(?m)^(\+ )?`+path+`\b`).MatchString(onlineCommands) {
			t.Errorf("onlineCommands lacks %s", path)
		}
		for _, sub := range c.Commands() {
			visit(sub, path+" "+sub.Name())
		}
	}
	for _, c := range Commands() {
		visit(c, c.Name())
	}
}
