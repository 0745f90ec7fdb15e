package programs

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/pkg/clock"
)

// command is a command of the CLI that prints one line when it holds a claim. It opens no second session, but exits,
// so its program starts it again as a service manager would.
type command struct {
	before, after []string // the arguments around the name of the claim
	lostCode      int
	parse         func(line string) (key string, token int64, err error)
}

var lockCommand = command{
	before:   []string{"lock", "--exit-codes", "75"},
	after:    []string{"sh", "-c", "echo $COORDD_LOCK_KEY $COORDD_LOCK_TOKEN; exec sleep 3600"},
	lostCode: 76,
	parse: func(line string) (key string, token int64, err error) {
		_, err = fmt.Sscan(line, &key, &token)
		return key, token, err
	},
}

var electCommand = command{
	before:   []string{"elect", "-w", "json"},
	after:    []string{"address"},
	lostCode: 1,
	parse: func(line string) (key string, token int64, err error) {
		var out struct {
			Kvs [1]struct {
				Key   []byte
				Token int64 `json:"create_revision"`
			}
		}
		err = json.Unmarshal([]byte(line), &out)
		return string(out.Kvs[0].Key), out.Kvs[0].Token, err
	},
}

// run runs the command once, and makes the fenced writes for as long as it holds the claim.
func (c command) run(ctx context.Context, p *program) error {
	ctx, interrupt := context.WithCancel(ctx)
	defer interrupt()
	flags := []string{"--endpoints", strings.Join(p.s.Cluster.Endpoints(), ","), "--ttl", fmt.Sprint(p.s.TTL.Seconds()), p.kind.name}
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, p.s.program, slices.Concat(c.before, flags, c.after)...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
	cmd.Stderr = &stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = limit
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	line, readErr := bufio.NewReader(stdout).ReadString('\n')
	running, exited := context.WithCancel(context.Background())
	go func() {
		_ = cmd.Wait() // the result is in cmd.ProcessState
		exited()
	}()
	defer func() {
		interrupt()
		<-running.Done()
	}()
	if readErr != nil { // it has lost its session while it waited, or could not open one
		return clock.Sleep(ctx, pace)
	}
	key, token, err := c.parse(line)
	if err != nil {
		return fmt.Errorf("cannot read %q: %w", line, err)
	}
	if p.work(running, nativeFence(p.s.native, token, client.CreateRevision(key).Equal(token))) == nil {
		return nil
	}
	if code := cmd.ProcessState.ExitCode(); code != c.lostCode {
		return fmt.Errorf("the holder has exited with %d, want %d: %s", code, c.lostCode, &stderr)
	}
	return nil
}
