package archive

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

const (
	waitTimeout          = 2 * time.Minute
	accessKey, secretKey = "key-of-the-test", "secret-of-the-test"
)

func TestMain(m *testing.M) {
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") {
			os.Unsetenv(name)
		}
	}
	os.Setenv("AWS_ENDPOINT_URL", "http://127.0.0.1:1") // so that no mistake reaches AWS
	os.Setenv("AWS_SHARED_CREDENTIALS_FILE", os.DevNull)
	os.Setenv("AWS_CONFIG_FILE", os.DevNull)
	os.Setenv("AWS_ACCESS_KEY_ID", accessKey)
	os.Setenv("AWS_SECRET_ACCESS_KEY", secretKey)
	cluster.Main(m)
}

func limited(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 3*waitTimeout+*outage)
	t.Cleanup(cancel)
	return ctx
}

// run runs a command that must succeed, and decodes its output into result unless that is nil.
func run(t *testing.T, result any, args ...string) string {
	t.Helper()
	if result != nil {
		args = append(args, "-w", "json")
	}
	r := cluster.Run(t, waitTimeout, args...)
	if r.Code != 0 {
		t.Fatalf("coordd %q: code %d\n%s%s", args, r.Code, r.Stdout, r.Stderr)
	}
	if result != nil {
		must.OK(t, json.Unmarshal([]byte(r.Stdout), result))
	}
	return r.Stdout + r.Stderr
}

// refused runs a command that must fail with a text, and without a secret.
func refused(t *testing.T, want string, args ...string) {
	t.Helper()
	r := cluster.Run(t, waitTimeout, args...)
	if all := r.Stdout + r.Stderr; r.Code == 0 || !strings.Contains(all, want) || strings.Contains(all, secretKey) {
		t.Errorf("coordd %q: code %d, want an error with %q\n%s", args, r.Code, want, all)
	}
}

// awaitOutput waits until a command prints a text.
func awaitOutput(t *testing.T, want string, args ...string) {
	t.Helper()
	cluster.Eventually(t, waitTimeout, func() error {
		if r := cluster.Run(t, waitTimeout, args...); !strings.Contains(r.Stdout, want) {
			return fmt.Errorf("coordd %q lacks %q:\n%s%s", args, want, r.Stdout, r.Stderr)
		}
		return nil
	})
}

func awaitLog(t *testing.T, want string, members ...*cluster.Member) {
	t.Helper()
	cluster.Eventually(t, waitTimeout, func() error {
		for _, m := range members {
			if strings.Contains(m.Log(), want) {
				return nil
			}
		}
		return fmt.Errorf("no log has %q", want)
	})
}

// awaitArchived waits until the leader has archived all writes, and returns it.
func awaitArchived(t *testing.T, c *cluster.Cluster) (leader *cluster.Member) {
	t.Helper()
	cluster.Eventually(t, waitTimeout, func() error {
		for _, leader = range c.Members {
			if !leader.Running() {
				continue
			}
			m := leader.Metrics(t)
			value := func(name string) float64 { return m["coordd_archive_"+name].GetMetric()[0].GetGauge().GetValue() }
			if value("writing") == 1 && value("behind_seconds") == 0 && value("newest_write_timestamp_seconds") != 0 {
				return nil
			}
		}
		return errors.New("the archive is behind")
	})
	return leader
}

// joined returns three members that find each other, and have not started.
func joined(t *testing.T, args ...string) *cluster.Cluster {
	c, urls := new(cluster.Cluster), []string(nil)
	for i := range 3 {
		m := cluster.NewMember(t, fmt.Sprint("m", i+1))
		c.Members, urls = append(c.Members, m), append(urls, m.PeerURL)
	}
	for _, m := range c.Members {
		m.Use(cluster.Program(t), append([]string{"--join", strings.Join(urls, ","), "--expect", "3"}, args...)...)
	}
	return c
}

func wipe(t *testing.T, members ...*cluster.Member) {
	for _, m := range members {
		m.Kill()
	}
	for _, m := range members {
		must.OK(t, os.RemoveAll(m.Dir))
	}
}

// beginEmpty wipes the only member, and lets it begin empty beside the backups in a directory. That happens if their
// volume is mounted only after the first start.
func beginEmpty(t *testing.T, c *cluster.Cluster, backups string) {
	wipe(t, c.Members...)
	hidden := filepath.Join(t.TempDir(), "hidden")
	must.OK(t, os.Rename(backups, hidden), os.Mkdir(backups, 0o700))
	c.Start(t)
	c.Members[0].Stop()
	must.OK(t, os.RemoveAll(backups), os.Rename(hidden, backups))
	c.Start(t)
}

// bucket is a bucket of SeaweedFS behind a proxy with TLS.
type bucket struct {
	url      string // of an archive
	admin    *minio.Client
	cut      atomic.Int64 // if not 0, each answer breaks after that many bytes
	down     atomic.Bool
	requests atomic.Int64
}

// seaweedSockets is the directory in which SeaweedFS opens sockets on every machine, whatever TMPDIR is.
const seaweedSockets = "/tmp"

// seaweedPorts returns free ports that no other SeaweedFS on this machine has. It names its sockets
// after its ports, and a port is free in each network namespace at once.
func seaweedPorts(t *testing.T, n int) (ports []int) {
	for len(ports) < n {
		port := cluster.FreePorts(t, 1)[0]
		claim := filepath.Join(seaweedSockets, fmt.Sprintf("seaweedfs-%d.claim", port))
		pattern := filepath.Join(seaweedSockets, fmt.Sprintf("seaweedfs-*-%d.sock", port))
		if sockets, _ := filepath.Glob(pattern); len(sockets) > 0 {
			continue
		}
		err := os.Mkdir(claim, 0o700)
		if errors.Is(err, os.ErrExist) {
			continue
		}
		must.OK(t, err)
		t.Cleanup(func() {
			sockets, _ := filepath.Glob(pattern)
			for _, path := range append(sockets, claim) {
				must.OK(t, os.Remove(path))
			}
		})
		ports = append(ports, port)
	}
	return ports
}

func newBucket(t *testing.T) *bucket {
	if testing.Short() {
		t.Skip("needs SeaweedFS; make interop runs it")
	}
	weed, dir, ports := testenv.SeaweedFS(t), t.TempDir(), seaweedPorts(t, 8)
	must.OK(t, os.WriteFile(filepath.Join(dir, "s3.json"), fmt.Appendf(nil,
		`{"identities": [{"name": "test", "credentials": [{"accessKey": %q, "secretKey": %q}], "actions": ["Admin"]}]}`, accessKey, secretKey), 0o600))
	cmd := exec.Command(weed, "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-s3", "-s3.config=s3.json",
		"-s3.port.iceberg=0", "-volume.max=50", "-master.volumeSizeLimitMB=1024", "-volume.minFreeSpace=100MiB",
		"-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock")
	for i, part := range []string{"s3", "master", "volume", "filer"} {
		cmd.Args = append(cmd.Args, fmt.Sprintf("-%s.port=%d", part, ports[2*i]), fmt.Sprintf("-%s.port.grpc=%d", part, ports[2*i+1]))
	}
	cmd.Dir, cmd.Env, cmd.SysProcAttr = dir, []string{"HOME=" + dir, "TMPDIR=" + dir}, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must.OK(t, cmd.Start())
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })

	target, transport := &url.URL{Scheme: "http", Host: fmt.Sprint("127.0.0.1:", ports[0])}, &http.Transport{}
	t.Cleanup(transport.CloseIdleConnections)
	admin, err := minio.New(target.Host, &minio.Options{Creds: credentials.NewStaticV4(accessKey, secretKey, ""), Transport: transport, MaxRetries: 1})
	must.OK(t, err)
	cluster.Eventually(t, waitTimeout, func() error {
		_ = admin.MakeBucket(t.Context(), "backups", minio.MakeBucketOptions{}) // may exist from the last attempt
		_, err := admin.PutObject(t.Context(), "backups", "ready", strings.NewReader("yes"), 3, minio.PutObjectOptions{})
		return err
	})

	b, proxy := &bucket{admin: admin}, httputil.NewSingleHostReverseProxy(target)
	proxy.Transport = transport
	proxy.ModifyResponse = func(r *http.Response) error {
		if n := b.cut.Load(); n > 0 {
			r.Body = http.MaxBytesReader(nil, r.Body, n)
		}
		return nil
	}
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if b.requests.Add(1); b.down.Load() {
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	b.url = "s3://backups/a b/c?endpoint=" + server.URL + "&ca=" + writeCertificate(t, server)
	return b
}
