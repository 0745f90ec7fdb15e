package main

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/typed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testport"
)

// asProgram is an environment variable that makes the test binary run the example. Its value is the
// addresses of the processes, because those of the example may be in use.
const asProgram = "COORDD_TEST_CLUSTER"

var names = []string{"a", "b", "c"}

func useAddresses(list string) {
	addresses := strings.Fields(list)
	for i, name := range names {
		peers[name], clients[name] = addresses[2*i], addresses[2*i+1]
	}
}

func TestMain(m *testing.M) {
	if list := os.Getenv(asProgram); list != "" {
		useAddresses(list)
		main()
		return
	}
	os.Exit(m.Run())
}

// report is one run of the job.
type report struct {
	name        string
	step, total int
}

// service is the processes of the example.
type service struct {
	t         *testing.T
	dir, list string
	processes map[string]*exec.Cmd
	reports   chan report
}

func (s *service) start(name string) {
	r, w, err := os.Pipe()
	must.OK(s.t, err)
	defer w.Close()
	cmd := exec.CommandContext(s.t.Context(), os.Args[0], name)
	cmd.Dir, cmd.Env, cmd.Stderr = s.dir, append(os.Environ(), asProgram+"="+s.list), w
	must.OK(s.t, cmd.Start())
	s.processes[name] = cmd
	s.t.Cleanup(func() { _ = cmd.Wait() }) // the context has ended
	go func() {
		defer r.Close()
		for lines := bufio.NewScanner(r); lines.Scan(); {
			got := report{name: name}
			_, text, _ := strings.Cut(lines.Text(), "added ")
			if _, err := fmt.Sscanf(text, "%d, total %d", &got.step, &got.total); err != nil {
				fmt.Fprintln(os.Stderr, name, lines.Text())
				continue
			}
			select {
			case s.reports <- got:
			case <-s.t.Context().Done():
			}
		}
	}()
}

// await returns the next report that satisfies ok.
func (s *service) await(ok func(report) bool) (r report) {
	s.t.Helper()
	for ctx := testbed.Context(s.t); ; {
		select {
		case r = <-s.reports:
			if ok(r) {
				return r
			}
		case <-ctx.Done():
			s.t.Fatalf("the last report is %+v", r)
		}
	}
}

// The job follows the configuration, and continues after an orderly stop. The stopped process returns without its disk.
func TestCluster(t *testing.T) {
	testenv.SkipLong(t)
	s := &service{t: t, dir: t.TempDir(), processes: map[string]*exec.Cmd{}, reports: make(chan report)}
	for range 2 * len(names) {
		s.list += testport.Address(t) + " "
	}
	useAddresses(s.list)
	for _, name := range names {
		s.start(name)
	}
	ctx, c := testbed.Context(t), connect(t, clients["a"], clients["b"], clients["c"])
	must.OK(t, typed.NewValue(c, "config", settings{}).Put(ctx, settings{Step: 10}))
	first := s.await(func(r report) bool { return r.step == 10 })

	must.OK(t, s.processes[first.name].Process.Signal(syscall.SIGTERM))
	must.OK(t, s.processes[first.name].Wait())
	// The process has released the job, so the next one does not wait for a lease.
	queue, err := c.Get(ctx, "job/", client.WithPrefix())
	must.OK(t, err)
	for _, kv := range queue.Kvs {
		if string(kv.Value) == first.name {
			t.Errorf("%s has stopped, and its key %s still exists", first.name, kv.Key)
		}
	}
	if next := s.await(func(r report) bool { return r.name != first.name }); next.total <= first.total {
		t.Errorf("%+v follows %+v", next, first)
	}

	must.OK(t, os.RemoveAll(filepath.Join(s.dir, first.name+".etcd")))
	s.start(first.name)
	total, err := typed.NewValue(connect(t, clients[first.name]), "total", 0).Get(testbed.Context(t))
	if err != nil || total <= first.total {
		t.Errorf("after the loss of its disk, %s has the total %d, %v", first.name, total, err)
	}
}

func connect(t *testing.T, endpoints ...string) *client.Client {
	c, err := client.New(endpoints)
	must.OK(t, err)
	t.Cleanup(func() { _ = c.Close() }) // returns nil
	return c
}

func TestExampleIsShort(t *testing.T) {
	text, err := os.ReadFile("main.go")
	must.OK(t, err)
	if lines := strings.Count(string(text), "\n"); lines >= 85 {
		t.Errorf("the example has %d lines, want fewer than 85", lines)
	}
}
