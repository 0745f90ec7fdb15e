package python

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/internal/test/must"
)

// These are the kinds of contenders.
const (
	threads = "threads"
	asyncio = "asyncio"
	golang  = "go"
)

const (
	ttl       = 10 * time.Second
	jobPeriod = 10 * time.Second
	step      = 100 * time.Millisecond
)

// contender is one process. After a kill, a new contender takes its place.
type contender struct {
	kind   string
	route  int
	name   string
	dir    string
	cmd    *exec.Cmd
	ended  chan struct{}
	killed bool
}

// start adds a contender to the run.
func (r *run) start(kind string, route int) {
	t := r.t
	c := &contender{
		kind:  kind,
		route: route,
		name:  kind + ", " + r.d.Routes[route].Name,
		dir:   t.TempDir(),
		cmd:   exec.Command(*pythonFlag, "testdata/contender.py"),
		ended: make(chan struct{}),
	}
	if kind == golang {
		c.cmd = exec.Command(must.Get(os.Executable())(t))
	}
	c.cmd.Args = append(c.cmd.Args, kind, r.prefix, fmt.Sprint(r.first), c.file("stay"))
	// A contender gets the same variables as the CLI.
	c.cmd.Env = append(r.d.Routes[route].Command(t.Context()).Env, "PYTHONPATH="+r.source)
	stdout := must.Get(os.Create(c.file("stdout")))(t)
	defer stdout.Close()
	stderr := must.Get(os.Create(c.file("stderr")))(t)
	defer stderr.Close()
	c.cmd.Stdout = stdout
	c.cmd.Stderr = stderr
	must.OK(t, c.cmd.Start())
	go func() {
		// A contender never ends by itself, so its exit code says nothing.
		_ = c.cmd.Wait()
		close(c.ended)
	}()
	t.Cleanup(func() {
		c.kill()
		if t.Failed() {
			t.Logf("standard error of %s:\n%s", c.name, must.Get(os.ReadFile(c.file("stderr")))(t))
		}
	})
	r.contenders = append(r.contenders, c)
}

func (c *contender) file(name string) string { return filepath.Join(c.dir, name) }

func (c *contender) kill() {
	c.killed = true
	// This fails only if the process has ended.
	_ = c.cmd.Process.Kill()
	<-c.ended
}

// lines returns the rest of each complete line of a contender that begins with a word.
func (r *run) lines(c *contender, word string) (found []string) {
	for line := range strings.Lines(string(must.Get(os.ReadFile(c.file("stdout")))(r.t))) {
		if rest, ok := strings.CutPrefix(line, word+" "); ok && strings.HasSuffix(rest, "\n") {
			found = append(found, strings.TrimSpace(rest))
		}
	}
	return found
}

// monotonic returns the time on a clock that all processes share.
func monotonic() time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &now); err != nil {
		panic(err)
	}
	return time.Duration(now.Nano())
}

// contendInGo is the main function of a contender in Go.
func contendInGo(prefix, stay string) {
	endpoints := strings.Split(os.Getenv("COORDD_ENDPOINTS"), ",")
	c, err := client.New(endpoints, client.WithCredentialsDir(os.Getenv("COORDD_CREDENTIALS")))
	if err != nil {
		log.Fatal(err)
	}
	go offerJob(c, prefix+"job")
	for {
		if err := holdOnce(context.Background(), c, prefix, stay); err != nil {
			log.Print(err)
			time.Sleep(step)
		}
	}
}

// offerJob competes with the contenders in Python for the runs of a job.
func offerJob(c *client.Client, name string) {
	work := func(context.Context) error { return nil }
	for range time.Tick(jobPeriod / 4) {
		if _, err := concurrency.OncePer(context.Background(), c, name, jobPeriod, work); err != nil {
			log.Print(err)
		}
	}
}

func holdOnce(ctx context.Context, c *client.Client, prefix, stay string) error {
	session, err := concurrency.NewSession(ctx, c, concurrency.WithTTL(ttl))
	if err != nil {
		return err
	}
	defer session.Close()
	m := concurrency.NewMutex(session, prefix+"lock")
	if err := m.Lock(ctx); err != nil {
		return err
	}
	held, done := m.WhileHeld(ctx)
	defer done()
	token := m.FencingToken()
	for {
		// After a pause, the context ends only when its timer has run. So the write confirms the lock.
		now := monotonic()
		put := client.OpPut(prefix+"result", fmt.Sprint(token, " ", rand.Text()))
		resp, err := c.Txn(held).If(m.IsOwner()).Then(put).Commit()
		if err != nil || !resp.GetSucceeded() {
			return err
		}
		fmt.Println("work", token, int64(now))
		time.Sleep(step)
		if _, err := os.Stat(stay); err != nil {
			return nil
		}
	}
}
