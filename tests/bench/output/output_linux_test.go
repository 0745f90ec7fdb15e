package output

import (
	"crypto/rand"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/bench/internal/host"
	"github.com/coordd/coordd/tests/cluster"
)

func TestMain(m *testing.M) { cluster.Main(m) }

// cpuTime runs a command at a member, and returns the CPU time of that command.
func cpuTime(b *testing.B, members *cluster.Cluster, program, args string) time.Duration {
	cmd := exec.CommandContext(b.Context(), program, strings.Fields(args+" --endpoints "+members.Endpoints()[0])...)
	must.OK(b, cmd.Run())
	return cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
}

// BenchmarkLargeValues prints 16 binary values of 1 MB, beside etcdctl.
func BenchmarkLargeValues(b *testing.B) {
	etcd, _, err := host.Etcd(b.Context())
	must.OK(b, err)
	members := cluster.New(b, 1)
	c := members.Native(b)
	value := make([]byte, 1<<20)
	for i := range 16 {
		must.Get(rand.Read(value))(b)
		must.Get(c.Put(b.Context(), fmt.Sprint("large/", i), string(value)))(b)
	}
	for _, flag := range []string{"-w=simple", "-w=json", "--hex"} {
		b.Run(flag, func(b *testing.B) {
			var ours, theirs time.Duration
			for b.Loop() {
				ours += cpuTime(b, members, cluster.Program(b), "get --prefix large/ "+flag)
				theirs += cpuTime(b, members, filepath.Join(filepath.Dir(etcd), "etcdctl"), "get --prefix large/ "+flag)
			}
			b.ReportMetric(float64(ours)/float64(theirs), "coordd/etcdctl")
		})
	}
}

// BenchmarkDeepTree lists the sizes in a tree of 20 levels, beside one read of its 2,000 values of 4 kB.
func BenchmarkDeepTree(b *testing.B) {
	members := cluster.New(b, 1)
	c := members.Native(b)
	for i := range 2000 {
		must.Get(c.Put(b.Context(), fmt.Sprint(strings.Repeat("deep/", 20), i), strings.Repeat("v", 4000)))(b)
	}
	var tree, get time.Duration
	for b.Loop() {
		tree += cpuTime(b, members, cluster.Program(b), "ls --tree --size")
		get += cpuTime(b, members, cluster.Program(b), "get --prefix deep/")
	}
	b.ReportMetric(float64(tree)/float64(get), "tree/get")
}
