package cli

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/bench/internal/host"
	"github.com/coordd/coordd/tests/cluster"
)

const (
	pairs       = 51 // of interleaved runs of both programs
	fewLocks    = 10_000
	deletedKeys = 500_000
	batch       = 100 // puts in a transaction
)

func TestMain(m *testing.M) { cluster.Main(m) }

// site is a member against which commands run.
type site struct {
	*testing.B
	member *cluster.Member
	c      *client.Client
}

func start(b *testing.B) site {
	members := cluster.New(b, 1, "--unsafe-no-fsync")
	return site{b, members.Members[0], members.Native(b)}
}

// cost describes one run of a command.
type cost struct {
	cpu       time.Duration // of the command and its descendants
	memberCPU time.Duration // in steps of 10 ms
	peakBytes int64
	lines     int
}

func (s site) run(program string, args ...string) cost {
	memberCPU := func() time.Duration { return must.Get(host.ProcessorTime(s.member.Pid()))(s) }
	cmd := exec.CommandContext(s.Context(), program, slices.Insert(args, 1, "--endpoints="+s.member.ClientURL)...)
	before := memberCPU()
	out := must.Get(cmd.Output())(s)
	return cost{
		cpu:       cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(),
		memberCPU: memberCPU() - before,
		peakBytes: int64(cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss) << 10,
		lines:     strings.Count(string(out), "\n"),
	}
}

// fill writes the keys whose numbers are in a range.
func (s site) fill(from, to int, put func(i int) client.Op) {
	for from < to {
		var ops []client.Op
		for ; len(ops) < batch; from++ {
			ops = append(ops, put(from))
		}
		must.Get(s.c.Txn(s.Context()).Then(ops...).Commit())(s)
	}
}

func median(times []time.Duration) float64 {
	slices.Sort(times)
	return times[len(times)/2].Seconds()
}

// BenchmarkShortCommands measures commands whose start takes most of their time.
func BenchmarkShortCommands(b *testing.B) {
	etcdctl := testenv.Etcd(b, "3.7", "etcdctl")
	for _, args := range [][]string{{"get", "key"}, {"lock", "name", "true"}} {
		b.Run(args[0], func(b *testing.B) {
			s := start(b)
			must.Get(s.c.Put(b.Context(), "key", "value"))(b)
			var ours, theirs []time.Duration
			for b.Loop() {
				for range pairs {
					ours = append(ours, s.run(cluster.Program(b), args...).cpu)
					theirs = append(theirs, s.run(etcdctl, args...).cpu)
				}
			}
			b.ReportMetric(1000*median(ours), "CPU-ms")
			b.ReportMetric(1000*median(theirs), "etcdctl-CPU-ms")
			b.ReportMetric(median(ours)/median(theirs), "÷etcdctl")
		})
	}
}

// BenchmarkLocks measures how the CPU time of a whole listing grows, in the command and the member together.
func BenchmarkLocks(b *testing.B) {
	for b.Loop() {
		s := start(b)
		lease := must.Get(s.c.Grant(b.Context(), 3600))(b).ID
		var seconds []float64
		held := 0
		for _, locks := range []int{fewLocks, 10 * fewLocks} {
			s.fill(held, locks, func(i int) client.Op {
				return client.OpPut(fmt.Sprintf("locks/%07d/%x", i, lease), "", client.WithLease(client.LeaseID(lease)))
			})
			held = locks
			got := s.run(cluster.Program(b), "locks", "--limit=0")
			if got.lines != 2*locks {
				b.Fatalf("got %d lines for %d locks", got.lines, locks)
			}
			seconds = append(seconds, (got.cpu + got.memberCPU).Seconds())
		}
		b.ReportMetric(seconds[1], "CPU-s")
		b.ReportMetric(seconds[1]/seconds[0], "×-for-ten-times-the-locks")
	}
}

// BenchmarkHistory measures one page of the history after a large deletion.
func BenchmarkHistory(b *testing.B) {
	s := start(b)
	s.fill(0, deletedKeys, func(i int) client.Op { return client.OpPut(fmt.Sprintf("keys/%07d", i), "value") })
	must.Get(s.c.Delete(b.Context(), "keys/", client.WithPrefix()))(b)
	for b.Loop() {
		got := s.run(cluster.Program(b), "history", "keys/", "--prefix")
		b.ReportMetric(got.cpu.Seconds(), "CPU-s")
		b.ReportMetric(got.memberCPU.Seconds(), "member-CPU-s")
		b.ReportMetric(float64(got.peakBytes)/1e6, "peak-MB")
	}
}
