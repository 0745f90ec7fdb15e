package front

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/net/http2"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func TestMonitors(t *testing.T) {
	t.Parallel()
	notDir := filepath.Join(t.TempDir(), "file")
	must.OK(t, os.WriteFile(notDir, nil, 0o600))
	m := cluster.New(t, 1).Members[0]
	// A first start would wait for the directory.
	m.Stop()
	m.Use(cluster.Program(t), "--grpc-keepalive-min-time", "1ms", "--backup-dir", notDir+"/backups")
	m.Restart(t)
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	for _, path := range []string{"/health", "/livez", "/readyz", "/version", "/metrics"} {
		r, err := http.Head(m.ClientURL + path)
		if must.OK(t, err); r.StatusCode != http.StatusOK {
			t.Errorf("HEAD %s: %s", path, r.Status)
		}
	}
	cluster.Eventually(t, waitTimeout, func() error {
		if r := cluster.Run(t, waitTimeout, "status", "--endpoints", m.ClientURL); r.Code != 2 || !strings.Contains(r.Stdout, "the last attempt has failed on m1") {
			return fmt.Errorf("status with failing backups: code %d\n%s", r.Code, r.Stdout)
		}
		return nil
	})

	// A client without a call may ping.
	conn, err := net.Dial("tcp", strings.TrimPrefix(m.ClientURL, "http://"))
	must.OK(t, err)
	defer conn.Close()
	must.OK(t, conn.SetDeadline(time.Now().Add(waitTimeout)))
	_, err = conn.Write([]byte(http2.ClientPreface))
	frames := http2.NewFramer(conn, conn)
	must.OK(t, err)
	must.OK(t, frames.WriteSettings())
	var block strings.Builder
	for _, field := range [][2]string{{":method", "POST"}, {":scheme", "http"}, {":path", "/etcdserverpb.Maintenance/Status"}, {":authority", "m"}, {"content-type", "application/grpc"}} {
		fmt.Fprintf(&block, "\x00%c%s%c%s", len(field[0]), field[0], len(field[1]), field[1])
	}
	must.OK(t, frames.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: []byte(block.String()), EndHeaders: true}))
	must.OK(t, frames.WriteData(1, true, make([]byte, 5)))
	for pings := 0; pings < 8; {
		f, err := frames.ReadFrame()
		must.OK(t, err)
		if away, ok := f.(*http2.GoAwayFrame); ok {
			t.Fatalf("after %d pings: %s", pings, away.DebugData())
		}
		if h := f.Header(); (h.Type == http2.FramePing || h.Type == http2.FrameHeaders) && h.Flags&1 != 0 { // an answer, or the end of the call
			<-time.After(200 * time.Millisecond)
			pings++
			must.OK(t, frames.WritePing(false, [8]byte{}))
		}
	}
}

// TestLogLinesAndRemoval checks the lines that docs/differences.md lists for start scripts.
func TestLogLinesAndRemoval(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/differences.md")
	must.OK(t, err)
	_, section, _ := strings.Cut(string(page), "\n## Lines in the log")
	section, _, _ = strings.Cut(section, "\n## ")
	lines := regexp.MustCompile("(?m)^\\| `(.*?)` \\|").FindAllStringSubmatch(section, -1)
	if len(lines) != 4 {
		t.Fatalf("the page lists %q", lines)
	}
	await := func(m *cluster.Member, line int) {
		cluster.Eventually(t, waitTimeout, func() error {
			if !strings.Contains(m.Log(), lines[line][1]) {
				return fmt.Errorf("the log of %s lacks %s", m.Name, lines[line][1])
			}
			return nil
		})
	}
	c := cluster.New(t, 3)
	m := c.Members[2]
	await(m, 0)
	await(m, 1)

	c.Kill()
	must.OK(t, os.Rename(m.Dir, m.Dir+".old"))
	for _, m := range c.Members {
		must.OK(t, os.RemoveAll(m.Dir))
		m.Use(cluster.Program(t), "--initial-cluster-token", "new")
	}
	c.Start(t)
	_, err = c.Native(t).Put(limited(t), "k", "v")
	must.OK(t, err)
	status, err := c.Native(t).Status(limited(t), m.ClientURL)
	must.OK(t, err)
	m.Kill()
	must.OK(t, os.Rename(m.Dir, m.Dir+".new"))
	must.OK(t, os.Rename(m.Dir+".old", m.Dir))
	must.OK(t, m.Start())
	await(m, 3)

	m.Kill()
	must.OK(t, os.RemoveAll(m.Dir))
	must.OK(t, os.Rename(m.Dir+".new", m.Dir))
	m.Restart(t)
	id := fmt.Sprintf("%x", status.Header.MemberId)
	has := func() bool { return strings.Contains(fmt.Sprint(c.Members[0].Metrics(t)), id) }
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	if !has() {
		t.Fatal("the metrics lack a member")
	}
	cluster.Eventually(t, waitTimeout, func() error { _, err := c.Native(t, 0).MemberRemove(limited(t), status.Header.MemberId); return err })
	await(m, 2)
	cluster.Eventually(t, waitTimeout, func() error { // the removed member may write its line before the others are done
		if has() {
			return fmt.Errorf("the metrics still have the removed member %s: %v", id, c.Members[0].Metrics(t))
		}
		return nil
	})
}

// TestMemoryLimit measures what the kernel could not take back from a member in a cgroup.
func TestMemoryLimit(t *testing.T) {
	testenv.SkipLong(t)
	const limit = 200_000_000
	c := cluster.New(t, 3, "--max-memory-bytes", fmt.Sprint(limit))
	ctx, etcd := limited(t), c.Etcd(t, 0)
	most := make([]int, 3)
	// beside runs n calls at once, and follows the memory meanwhile.
	beside := func(n int, call func(i int)) {
		var wg sync.WaitGroup
		for i := range n {
			wg.Go(func() { call(i) })
		}
		done := make(chan struct{})
		go func() { wg.Wait(); close(done) }()
		for {
			for i, m := range c.Members {
				status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", m.Pid()))
				_, rest, _ := strings.Cut(string(status), "RssAnon:")
				var kilobytes int
				_, _ = fmt.Sscan(rest, &kilobytes)
				most[i] = max(most[i], kilobytes<<10)
			}
			select {
			case <-done:
				return
			case <-time.After(10 * time.Millisecond):
			}
		}
	}
	value := strings.Repeat("x", 1<<20)
	beside(320, func(i int) {
		for ctx.Err() == nil { // it may be refused
			if _, err := etcd.Put(ctx, fmt.Sprint("k", i%40), value); err == nil {
				return
			}
		}
		t.Error("a put has never succeeded")
	})
	beside(8, func(int) {
		if r, err := etcd.Get(ctx, "k", clientv3.WithPrefix()); err != nil || len(r.Kvs) != 40 {
			t.Errorf("a read of 40 MiB: %v", err)
		}
	})
	for i, bytes := range most {
		if t.Logf("m%d has had %d MB", i+1, bytes/1e6); bytes == 0 || bytes > limit {
			t.Errorf("that is not within the limit")
		}
	}
}
