package manual

// This file runs the complete programs of the guides, and the commands around them.

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/tests/cluster"
)

// guides lists the pages that explain a program of the directory examples.
var guides = []struct {
	page, program string
	members       int

	// heading names the section with the program's commands. If it is empty, they are in all remaining sections.
	heading string

	// check continues after the last command of the page. It gets the commands that still run, in the page's order.
	check func(x *terminal, c *cluster.Cluster, running []*process)
}{
	{"docs/go.md", "hello", 1, "", checkHello},
	{"docs/embedding.md", "store", 1, "", checkStore},
	{"docs/recipes.md", "config", 1, "", checkConfig},
	{"docs/recipes.md", "discovery", 1, "Service discovery", checkDiscovery},
	{"docs/locks.md", "lock", 3, "", checkLock},
	{"docs/locks.md", "election", 1, "Leader election", checkElection},
}

// programOf returns the program whose test runs the commands of a section.
func programOf(page, heading string) (program string) {
	for _, g := range guides {
		if g.page == page && g.heading == heading {
			return g.program
		}
		if g.page == page && g.heading == "" {
			program = g.program
		}
	}
	return program
}

// A page links to each program, and may print its first one whole. TestCodeIsPartOfExamples checks the parts that it prints.
func TestGuidesLeadToWholePrograms(t *testing.T) {
	for _, g := range guides {
		page, file := read(t, g.page), "examples/"+g.program+"/main.go"
		if !strings.Contains(page, "](../"+file+")") {
			t.Errorf("%s does not link to %s", g.page, file)
		}
		_, code, _ := strings.Cut(read(t, file), "\npackage main\n")
		const start = "```go\npackage main\n"
		if g.heading == "" && strings.Contains(page, start) && !strings.Contains(page, start+code+"```\n") {
			t.Errorf("%s does not have %s from its package clause on", g.page, file)
		}
	}
}

func TestGuides(t *testing.T) {
	t.Parallel()
	programs := t.TempDir() + "/"
	args := []string{"-C", root, "build", "-ldflags=-s", "-o", programs}
	for _, g := range guides {
		args = append(args, "./examples/"+g.program)
	}
	if out, err := exec.CommandContext(t.Context(), "go", args...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, g := range guides {
		t.Run(g.program, func(t *testing.T) {
			t.Parallel()
			c := cluster.New(t, g.members, "--unsafe-no-fsync")
			c.AwaitLevel(t)
			x := newTerminal(t, strings.Join(c.Endpoints(), ","), "go run ./examples/", programs)
			var running []*process
			for _, s := range sections(t, g.page, "sh", "console") {
				if programOf(g.page, s.heading) == g.program {
					running = append(running, x.followAndKeep(s.blocks...)...)
				}
			}
			g.check(x, c, running)
		})
	}
}

// followAndKeep runs the commands of the blocks. It returns those that keep running, which the caller may end.
func (x *terminal) followAndKeep(blocks ...block) []*process {
	x.t.Helper()
	var running []*process
	for _, b := range blocks {
		for _, s := range steps(b) {
			if !s.stays {
				if err := x.run(s); err != nil {
					x.t.Fatal(err)
				}
				continue
			}
			p := x.start(x.adapt(s.command))
			if running = append(running, p); s.output != nil {
				x.awaitOutput(p, s.output.String())
			}
		}
	}
	return running
}

// expect runs a command, whose output must be as in a block of the language console.
func (x *terminal) expect(command, output string) {
	x.t.Helper()
	x.follow(block{"console", "$ " + command + "\n" + output})
}

// awaitOutput waits until the standard output of a process matches a regular expression.
func (x *terminal) awaitOutput(p *process, pattern string) {
	x.t.Helper()
	want := regexp.MustCompile(pattern)
	cluster.Eventually(x.t, cluster.StartLimit, func() error {
		if !want.MatchString(p.text("stdout")) {
			return fmt.Errorf("%s\nwant: %s", p, want)
		}
		return nil
	})
}

func (x *terminal) signal(p *process, s os.Signal) {
	x.t.Helper()
	if err := p.handle.Signal(s); err != nil {
		x.t.Fatalf("%v: %s", err, p)
	}
}

// pause stops a process until it gets SIGCONT.
func (x *terminal) pause(p *process) {
	x.t.Helper()
	x.signal(p, syscall.SIGSTOP)
	cluster.AwaitStopped(p.handle.Pid)
}

// awaitSuccess waits for the end of a process, whose exit code must be 0.
func (x *terminal) awaitSuccess(p *process) {
	x.t.Helper()
	if <-p.done; p.err != nil {
		x.t.Fatalf("%v: %s", p.err, p)
	}
}

// together runs n copies of a command at the same time, and returns their outputs.
func (x *terminal) together(n int, command string) []string {
	x.t.Helper()
	var all []*process
	for range n {
		all = append(all, x.start(x.adapt(command)))
	}
	var outputs []string
	for _, p := range all {
		x.awaitSuccess(p)
		outputs = append(outputs, p.text("stdout"))
	}
	return outputs
}

// revokeLeaseOf ends the lease of a key, as if its process had been cut off for too long.
func (x *terminal) revokeLeaseOf(key string) {
	x.t.Helper()
	id := `$(coordd get ` + key + ` -w fields | awk '/"Lease"/ {print $3}')`
	x.expect(`coordd lease revoke $(printf %016x `+id+`)`, "lease … revoked")
}

func checkHello(x *terminal, _ *cluster.Cluster, _ []*process) {
	x.expect("coordd get greeting", "greeting\nhello")
	x.expect("coordd get jobs/ --prefix", "") // the lock is released
}

func checkStore(x *terminal, _ *cluster.Cluster, _ []*process) {
	x.expect("ls data", "…member…")
	x.expect("go run ./examples/store data", "hello")
}

func checkConfig(x *terminal, c *cluster.Cluster, running []*process) {
	watch := running[0]
	x.together(5, "go run ./examples/config increment")
	x.awaitOutput(watch, `^workers = 2\nworkers = 3\nworkers = 4\nworkers = 5\nworkers = 6\nworkers = 7\n$`)

	// The program misses a change that is then compacted. The restart keeps that change out of its socket.
	x.pause(watch)
	c.Members[0].Stop()
	c.Members[0].Restart(x.t)
	x.expect("coordd put config/workers 8 && coordd put config/workers 9", "OK\nOK")
	const revision = `$(coordd get config/workers -w fields | awk '/ModRevision/ {print $3}')`
	x.expect("coordd compaction "+revision, "compacted revision …")
	x.signal(watch, syscall.SIGCONT)
	x.awaitOutput(watch, `workers = 7\nworkers = 9\n$`)
	x.expect("coordd del config/workers", "1")
	x.awaitOutput(watch, `workers = 9\nworkers is not set\n$`)
}

func checkDiscovery(x *terminal, _ *cluster.Cluster, running []*process) {
	first, second, list := running[0], running[1], running[2]
	x.expect("coordd put services/web/invalid text", "OK")
	x.signal(first, os.Interrupt)
	x.awaitSuccess(first)
	x.expect("coordd get services/web/10.0.1.1:8080", "") // without waiting for the TTL
	x.awaitOutput(list, `\[10.0.1.2:8080\]\n$`)

	x.revokeLeaseOf("services/web/10.0.1.2:8080")
	x.awaitOutput(list, `\[\]\ninstances: \[10.0.1.2:8080\]\n$`)

	x.signal(second, syscall.SIGKILL)
	x.awaitOutput(list, `\[\]\n$`)
}

func checkLock(x *terminal, _ *cluster.Cluster, _ []*process) {
	var tokens []int
	for _, output := range x.together(3, "go run ./examples/lock") {
		m := regexp.MustCompile(`working with token (\d+)\nstored the result\n$`).FindStringSubmatch(output)
		if m == nil {
			x.t.Fatalf("the program has printed %q", output)
		}
		token, err := strconv.Atoi(m[1])
		if err != nil || slices.Contains(tokens, token) {
			x.t.Fatalf("token %s after %d: %v", m[1], tokens, err)
		}
		tokens = append(tokens, token)
	}
	x.expect("coordd get jobs/report.result --print-value-only", fmt.Sprint("token ", slices.Max(tokens)))
}

func checkElection(x *terminal, _ *cluster.Cluster, running []*process) {
	first, second := running[0], running[1]
	awaitWork := func(address string) {
		s := step{command: "coordd get scheduled-by --print-value-only", output: regexp.MustCompile(address)}
		cluster.Eventually(x.t, cluster.StartLimit, func() error { return x.run(s) })
	}
	awaitWork("10.0.1.1:8080")
	x.signal(first, os.Interrupt)
	x.awaitSuccess(first)
	x.awaitOutput(second, `the leader is 10.0.1.2:8080\n$`)
	awaitWork("10.0.1.2:8080")

	x.revokeLeaseOf("scheduler/ --prefix")
	x.awaitOutput(second, `10.0.1.2:8080\nno leader\nthe leader is 10.0.1.2:8080\n$`)
}
