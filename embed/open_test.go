package embed

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/testenv"
)

// The first call on a fresh directory succeeds, whether or not the program has waited for the node.
func TestFirstCallOnFreshDirectory(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	for range 200 {
		dir := t.TempDir()
		n, err := Start(testContext(t), NewTestConfig(dir))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := n.Client().Put(testContext(t), "greeting", "hello"); err != nil {
			t.Fatal(err)
		}
		wantNoError(t, n.Close(), "close")
		wantNoError(t, os.RemoveAll(dir), "remove")
	}
}

// Acknowledged writes must be in the store after the next Open.
func TestOpen(t *testing.T) {
	dir := t.TempDir()
	for i := range 3 {
		n, err := Open(testContext(t), dir)
		if err != nil {
			t.Fatal(err)
		}
		if n.cfg.UnsafeNoFsync {
			t.Error("the store is not durable")
		}
		r, err := n.Client().Get(testContext(t), "k")
		if err != nil || r.Count != int64(min(i, 1)) {
			t.Errorf("start %d: %v, %v", i, r, err)
		}
		if _, err := n.Client().Put(testContext(t), "k", "v"); err != nil {
			t.Error(err)
		}
		wantNoError(t, n.Close(), "close")
	}
	if _, err := Open(testContext(t), ""); err == nil {
		t.Error("opened without a directory")
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if n, err := Open(ended, t.TempDir()); !errors.Is(err, context.Canceled) || n != nil {
		t.Errorf("with an ended context: %v, %v", n, err)
	}
	cfg := NewTestConfig(t.TempDir())
	if n, err := Start(ended, cfg); !errors.Is(err, context.Canceled) || n != nil {
		t.Fatalf("Start with an ended context: %v", errors.Join(err, n.Close()))
	}
	n, err := Start(testContext(t), cfg) // nothing of the first one is left
	wantNoError(t, errors.Join(err, n.Close()), "second start")
}

// The example of the README runs in processes of its own.
func TestExampleInProcesses(t *testing.T) {
	for range 5 {
		out, err := exec.CommandContext(testContext(t), os.Args[0], "-test.run=^Example$", "-test.v").CombinedOutput()
		if err != nil || !strings.Contains(string(out), "--- PASS: Example ") {
			t.Fatalf("%v\n%s", err, out)
		}
	}
}

// A call to a node without a majority must end with its context and with the node. Its error must
// name the reason, and must not say that the outcome is unknown.
func TestCallsWaitForReadiness(t *testing.T) { synctest.Test(t, testCallsWaitForReadiness) }

func testCallsWaitForReadiness(t *testing.T) {
	cfg := NewTestConfig(t.TempDir())
	cfg.PeerDialer = NewNetwork().Dial
	cfg.Name, cfg.AdvertisePeerURLs = "a", []string{"http://127.0.0.1:1"}
	cfg.InitialCluster = "a=http://127.0.0.1:1,b=http://127.0.0.1:2,c=http://127.0.0.1:3"
	n, err := Start(testContext(t), cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	_, err = n.Client().Put(ctx, "k", "v")
	if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, client.ErrUnknownOutcome) || !strings.Contains(err.Error(), "not ready") {
		t.Errorf("put: %v", err)
	}
	result := make(chan error)
	go func() {
		_, err := n.Client().Put(t.Context(), "k", "v")
		result <- err
	}()
	wantNoError(t, n.Close(), "close")
	if err := <-result; err == nil || errors.Is(err, client.ErrUnknownOutcome) {
		t.Errorf("put while the node closes: %v", err)
	}
	if _, err := n.Conn().NewStream(t.Context(), nil, "/etcdserverpb.Watch/Watch"); status.Code(err) != codes.Unavailable {
		t.Errorf("stream after the end: %v", err)
	}
}

// If the node refuses a write before it begins, the error must not say that the outcome is unknown.
func TestRefusedBeforeSent(t *testing.T) {
	n := ready(t, start(t, NewTestConfig(t.TempDir())))
	for _, size := range []int{1536 << 10, 3 << 20} { // refused by the service, and by the connection
		_, err := n.Client().Put(testContext(t), "k", strings.Repeat("v", size))
		if !errors.Is(err, errs.ErrRequestTooLarge) || errors.Is(err, client.ErrUnknownOutcome) {
			t.Errorf("put of %d bytes: %v", size, err)
		}
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := n.Client().Put(ended, "k", "v"); !errors.Is(err, context.Canceled) || errors.Is(err, client.ErrUnknownOutcome) {
		t.Errorf("put with an ended context: %v", err)
	}
}
