package embed

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testport"
)

// While the disk of a member is full, clients and health checks get the reason. The wait ends with its context.
func TestAwaitSpace(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	address := testport.Address(t)
	cfg := NewConfig()
	cfg.Dir, cfg.ListenClientURLs, cfg.AdvertiseClientURLs = t.TempDir(), []string{"http://" + address}, []string{"http://" + address}
	ctx, cancel := context.WithCancelCause(t.Context())
	done := make(chan error, 1)
	cause := fmt.Errorf("wal: %w", &fs.PathError{Op: "write", Path: "/some/disk/file", Err: syscall.ENOSPC})
	const want = "the disk with /some/disk is full: make room there"
	if !IsDiskFull(cause) || IsDiskFull(syscall.EIO) {
		t.Error("IsDiskFull is wrong")
	}
	go func() { done <- awaitSpace(ctx, cfg, cause, func(string) (int64, error) { return 0, nil }) }()
	read := func(path string) (code int, body string) {
		t.Helper()
		for end := time.Now().Add(time.Minute); ; <-time.After(10 * time.Millisecond) {
			resp, err := http.Get("http://" + address + path) // needs no context: the server answers or is closed
			if err == nil {
				data, err := io.ReadAll(resp.Body)
				if err := errors.Join(err, resp.Body.Close()); err != nil {
					t.Fatal(err)
				}
				return resp.StatusCode, string(data)
			}
			if time.Now().After(end) {
				t.Fatal(err)
			}
		}
	}
	for _, path := range []string{"/health", "/readyz", "/v3/kv/range"} {
		if code, body := read(path); code != http.StatusServiceUnavailable || !strings.Contains(body, want) {
			t.Errorf("%s: %d, %q", path, code, body)
		}
	}
	if code, body := read("/livez"); code != http.StatusOK {
		t.Errorf("/livez: %d, %q", code, body)
	}
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close() // error ignored: the test is over
	_, err = services.NewKVClient(conn).Range(t.Context(), &rpcpb.RangeRequest{Key: []byte("k")})
	if status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), want) {
		t.Errorf("a call: %v", err)
	}
	stopped := errors.New("stopped")
	cancel(stopped)
	if err := <-done; !errors.Is(err, stopped) {
		t.Errorf("after the end of the context: %v", err)
	}
	ln, err := net.Listen("tcp", address)
	wantNoError(t, err, "listen at the same address")
	_ = ln.Close()
}

// The wait ends soon after enough space has become free. If there is enough, but less has become free, it ends later.
func TestEnoughSpace(t *testing.T) {
	const mb = 1 << 20
	for _, tc := range []struct {
		name      string
		data, wal int64 // free space after two seconds, before which there is 1 MB
		want      time.Duration
	}{
		{"on both", 17 * mb, 17 * mb, 2 * time.Second},
		{"on one", 17 * mb, 16 * mb, 2 * time.Second},
		{"less", 16 * mb, 16 * mb, retryStart},
		{"only for data", 1000 * mb, 16*mb - 1, time.Minute},
		{"only for the WAL", 16*mb - 1, 1000 * mb, time.Minute},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cfg := NewConfig()
				cfg.Logger, cfg.Dir, cfg.WALDir = zap.NewNop(), "data", "wal"
				begun := time.Now()
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				err := awaitSpace(ctx, cfg, syscall.ENOSPC, func(dir string) (int64, error) {
					switch {
					case time.Since(begun) < 2*time.Second:
						return mb, nil
					case dir == "wal":
						return tc.wal, nil
					}
					return tc.data, nil
				})
				if took := time.Since(begun); took != tc.want || (err == nil) != (took < time.Minute) {
					t.Errorf("%v after %v, want %v", err, took, tc.want)
				}
			})
		})
	}
}

// If the free space cannot be read, the wait ends, so that Start can report the reason.
func TestAwaitSpaceOfMissingDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := NewConfig()
		cfg.Logger, cfg.Dir = zap.NewNop(), filepath.Join(t.TempDir(), "missing")
		begun := time.Now()
		wantNoError(t, AwaitSpace(t.Context(), cfg, syscall.ENOSPC), "AwaitSpace")
		if waited := time.Since(begun); waited != retryStart {
			t.Errorf("it took %v", waited)
		}
	})
}

// A node closes Config.PeerListeners, so another Start with them fails, and names what to do.
func TestClosedPeerListener(t *testing.T) {
	testenv.SkipLong(t)
	overTCP, err := net.Listen("tcp", testport.Address(t))
	wantNoError(t, err, "listen")
	inMemory, err := NewNetwork().Listen("m0:2380")
	wantNoError(t, err, "listen in memory")
	for _, ln := range []net.Listener{overTCP, inMemory} {
		cfg := NewTestConfig(t.TempDir())
		cfg.PeerListeners, cfg.AdvertisePeerURLs = []net.Listener{ln}, []string{"http://m0:2380"}
		wantNoError(t, ready(t, start(t, cfg)).Close(), "close")
		if n, err := Start(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "set new listeners before each Start") {
			t.Errorf("Start with the closed listener %s: %v, %v", ln.Addr(), err, n.Close())
		}
	}
}

// A program can start a member again with its own registry and listeners.
func TestStartAgain(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	network, dir := NewNetwork(), t.TempDir()
	registry := prometheus.NewRegistry()
	for range 3 {
		cfg := memberConfig(t, network, dir, 0)
		cfg.InitialCluster, cfg.Registerer, cfg.ListenClientURLs = "", registry, []string{"http://127.0.0.1:0"}
		n := ready(t, start(t, cfg))
		if code, body := get(t, n.ClientURLs()[0]+"/metrics"); !strings.Contains(body, "etcd_server_has_leader 1") {
			t.Errorf("/metrics: %d %s", code, body)
		}
		wantNoError(t, n.Close(), "close")
		if left, err := registry.Gather(); err != nil || len(left) > 0 {
			t.Errorf("left metrics: %v, %v", left, err)
		}
	}
}
