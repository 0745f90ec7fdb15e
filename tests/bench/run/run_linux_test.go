package run

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/pkg/clock"
	"github.com/coordd/coordd/tests/bench/internal/host"
	"github.com/coordd/coordd/tests/cluster"
)

const idleTime = 30 * time.Second

func TestMain(m *testing.M) { cluster.Main(m) }

// BenchmarkIdle measures a service that is registered, has a health check, and follows its variables.
func BenchmarkIdle(b *testing.B) {
	members := cluster.New(b, 1)
	c := members.Native(b)
	must.Get(c.Put(b.Context(), "config/color", "red"))(b)
	health := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer health.Close()

	cmd := exec.CommandContext(b.Context(), cluster.Program(b), "run", "--endpoints", members.Endpoints()[0],
		"--register", "web/a=here", "--check-url", health.URL, "--env-prefix", "config/", "--", "sh", "-c", "echo $PPID; exec sleep 3600")
	out := must.Get(cmd.StdoutPipe())(b)
	must.OK(b, cmd.Start())
	b.Cleanup(func() { _ = cmd.Wait() }) // The end of the context has killed it.
	var supervisor int
	must.Get(fmt.Fscan(out, &supervisor))(b)
	testbed.Until(b, "the registration", func() bool { return must.Get(c.Get(b.Context(), "web/a"))(b).Count == 1 })
	cpuTime := func() time.Duration {
		return must.Get(host.ProcessorTime(cmd.Process.Pid))(b) + must.Get(host.ProcessorTime(supervisor))(b)
	}

	for b.Loop() {
		before := cpuTime()
		must.OK(b, clock.Sleep(b.Context(), idleTime))
		b.ReportMetric(100*(cpuTime()-before).Seconds()/idleTime.Seconds(), "idle-CPU-%")
	}
}
