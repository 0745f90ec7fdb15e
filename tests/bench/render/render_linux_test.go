package render

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/pkg/clock"
	"github.com/coordd/coordd/tests/bench/internal/host"
	"github.com/coordd/coordd/tests/cluster"
)

const (
	keys     = 10_000
	rate     = 100 // changes a second
	rounds   = 6   // each ends with a measurement of the delay and the memory
	round    = 10 * time.Second
	idleTime = 30 * time.Second
	template = "{{range list \"\"}}server {{.Value}}; # {{.Key}}\n{{end}}"
)

func TestMain(m *testing.M) { cluster.Main(m) }

func key(i int) string { return fmt.Sprintf("services/web/%05d", i%keys) }

func value(i int) string { return fmt.Sprintf("host-%d.example.com:8080", i) }

// subject is a running coordd render.
type subject struct {
	*testing.B
	c    *client.Client
	pid  int
	file string
	next int // the number of the next change
}

func start(b *testing.B) *subject {
	members := cluster.New(b, 1)
	dir := b.TempDir()
	s := &subject{B: b, c: members.Native(b), file: filepath.Join(dir, "file")}
	for s.next < keys {
		var ops []client.Op
		for ; len(ops) < 100; s.next++ {
			ops = append(ops, client.OpPut(key(s.next), value(s.next)))
		}
		must.Get(s.c.Txn(b.Context()).Then(ops...).Commit())(b)
	}
	must.OK(b, os.WriteFile(s.file+".tmpl", []byte(template), 0o600))
	cmd := exec.CommandContext(b.Context(), cluster.Program(b), "render", "--endpoints", members.Endpoints()[0],
		"--prefix", "services/web/", "--template", s.file+".tmpl:"+s.file, "--check", `test -s "$1"`, "--reload", "true")
	must.OK(b, cmd.Start())
	b.Cleanup(func() { _ = cmd.Wait() }) // The end of the context has killed it.
	s.pid = cmd.Process.Pid
	s.awaitLastChange()
	return s
}

// change writes for one round, and returns the time that this took.
func (s *subject) change() time.Duration {
	begin := time.Now()
	for due := time.Duration(0); due < round; due += time.Second / rate {
		must.OK(s, clock.Sleep(s.Context(), due-time.Since(begin)))
		must.Get(s.c.Put(s.Context(), key(s.next), value(s.next)))(s)
		s.next++
	}
	return time.Since(begin)
}

// awaitLastChange returns the time until the file shows the last change.
func (s *subject) awaitLastChange() time.Duration {
	begin := time.Now()
	for time.Since(begin) < time.Minute {
		if content, err := os.ReadFile(s.file); err == nil && bytes.Contains(content, []byte(value(s.next-1))) {
			return time.Since(begin)
		}
		must.OK(s, clock.Sleep(s.Context(), 5*time.Millisecond))
	}
	s.Fatal("the file does not show the last change")
	return 0
}

// megabytes returns the resident anonymous memory.
func (s *subject) megabytes() float64 {
	var kB float64
	must.Get(fmt.Sscan(host.ProcValue(fmt.Sprintf("/proc/%d/status", s.pid), "RssAnon"), &kB))(s)
	return kB / 1024
}

func (s *subject) cpuTime() time.Duration { return must.Get(host.ProcessorTime(s.pid))(s) }

func BenchmarkRender(b *testing.B) {
	s := start(b)
	for b.Loop() {
		var delays []time.Duration
		var memory []float64
		var writing time.Duration
		before := s.cpuTime()
		for range rounds {
			writing += s.change()
			delays = append(delays, s.awaitLastChange())
			memory = append(memory, s.megabytes())
		}
		busy := s.cpuTime()
		must.OK(b, clock.Sleep(b.Context(), idleTime))
		b.Logf("delays %v, memory %.1f MiB", delays, memory)
		b.ReportMetric(rounds*rate*round.Seconds()/writing.Seconds(), "changes/s")
		b.ReportMetric(float64(slices.Max(delays).Milliseconds()), "max-delay-ms")
		b.ReportMetric(memory[0], "first-MiB")
		b.ReportMetric(memory[rounds-1], "last-MiB")
		b.ReportMetric(100*(busy-before).Seconds()/writing.Seconds(), "busy-CPU-%")
		b.ReportMetric(100*(s.cpuTime()-busy).Seconds()/idleTime.Seconds(), "idle-CPU-%")
	}
}
