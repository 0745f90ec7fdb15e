package ctl

import (
	"bytes"
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/mirror"
	"github.com/coordd/coordd/cmd/coordd/cli"
)

// Keys get to another cluster, under another prefix; deletions made between two runs get there by
// the note of progress, or by --delete-extra.
func TestMakeMirrorCommand(t *testing.T) {
	from, to := newTool(t), newTool(t)
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	c, copied := from.node.Client(), to.node.Client()
	put := func(c *client.Client, key, value string) {
		t.Helper()
		if _, err := c.Put(ctx, key, value); err != nil {
			t.Fatal(err)
		}
	}
	put(c, "src/a", "1")
	put(c, "src/b", "1")
	put(c, "other", "1")
	put(copied, "dst/extra", "1")

	// until runs make-mirror until the copy has the keys.
	until := func(keys string, flags ...string) {
		t.Helper()
		run, stop := context.WithCancel(ctx)
		ended := make(chan int, 1)
		w := copied.Watch(ctx, "", client.WithPrefix(), client.WithCreatedNotify())
		defer w.Close()
		go func() {
			_, errOut, code := from.runWith(run, func(ctx context.Context, _, address string) (net.Conn, error) {
				if strings.HasPrefix(address, "copy") {
					return to.node.Dialer()(ctx, address)
				}
				return from.node.Dialer()(ctx, address)
			}, append([]string{"make-mirror", "copy:1", "--prefix", "src/"}, flags...)...)
			if errOut != "" {
				t.Error(errOut)
			}
			ended <- code
		}()
		for {
			if _, err := w.Next(ctx); err != nil {
				t.Fatal(err)
			}
			r, err := copied.Get(ctx, "", client.WithPrefix(), client.WithKeysOnly())
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for _, kv := range r.Kvs {
				got = append(got, string(kv.Key))
			}
			if strings.Join(got, " ") == keys {
				break
			}
		}
		stop()
		if code := <-ended; code != cli.ExitInterrupted {
			t.Errorf("exit %d", code)
		}
	}
	until("dst/a dst/b dst/extra note", "--dest-prefix", "dst/", "--progress-key", "note")
	if _, err := c.Delete(ctx, "src/b"); err != nil {
		t.Fatal(err)
	}
	put(c, "src/c", "1")
	until("dst/a dst/c dst/extra note", "--dest-prefix", "dst/", "--progress-key", "note")
	if _, err := c.Delete(ctx, "src/a"); err != nil {
		t.Fatal(err)
	}
	until("dst/c note", "--dest-prefix", "dst/", "--delete-extra")
	until("c dst/c note", "--no-dest-prefix")
	if _, _, code := from.run(ctx, "", "make-mirror", "x", "--no-dest-prefix", "--dest-prefix", "y"); code != cli.ExitArguments {
		t.Errorf("exit %d", code)
	}
}

// A run with stored progress or with --rev does not compare, so --delete-extra alone would remove nothing.
func TestMirrorAdviceLeadsToComparison(t *testing.T) {
	for want, f := range map[string]*mirrorFlags{
		"restart the mirror with --delete-extra.": {},
		`delete the progress key "note"`:          {progress: "note"},
		"without --rev":                           {rev: 3},
	} {
		for _, since := range []int64{0, 7} {
			if got := f.missedText(since); !strings.Contains(got, want) {
				t.Errorf("want %q in: %s", want, got)
			}
		}
	}
}

// That a side does not respond is told once, and that it does again.
func TestMirrorTrouble(t *testing.T) {
	tl := newTool(t)
	asked := make(chan struct{}, 1)
	// The calls are held up, because a connection that has lost bytes breaks, which is another reason to report.
	var silent atomic.Bool
	count := func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		select {
		case asked <- struct{}{}:
		default:
		}
		if silent.Load() {
			<-ctx.Done()
			return status.FromContextError(ctx.Err()).Err()
		}
		return invoke(ctx, method, req, reply, conn, opts...)
	}
	c, err := client.New([]string{"a:1"}, client.WithDialer(tl.dial), client.WithGRPC(grpc.WithUnaryInterceptor(count)))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	if _, err := c.Get(ctx, "connect"); err != nil {
		t.Fatal(err)
	}
	told, ended := make(chan string), make(chan struct{})
	silent.Store(true)
	go func() {
		defer close(ended)
		reportTrouble(ctx, "copy", c, 100*time.Millisecond, told)
	}()
	if got, want := <-told, "The copy, a:1, does not respond: context deadline exceeded. Retrying."; got != want {
		t.Errorf("%q, want %q", got, want)
	}
	for range 3 {
		select {
		case again := <-told:
			t.Errorf("told again: %q", again)
		case <-asked:
		}
	}
	silent.Store(false)
	if got := <-told; got != "The copy responds again." {
		t.Errorf("%q", got)
	}
	cancel()
	<-ended
}

// runWith runs a command line with another way to reach members.
func (tl *tool) runWith(ctx context.Context, dial func(ctx context.Context, network, address string) (net.Conn, error), args ...string) (stdout, stderr string, code int) {
	var out, errOut bytes.Buffer
	root := &cobra.Command{Use: "coordd", SilenceErrors: true, SilenceUsage: true}
	root.SetOut(&out)
	root.SetErr(&errOut)
	root.SetIn(strings.NewReader(tl.stdin))
	root.AddCommand(commands(&settings{
		lookup:     func(name string) (string, bool) { v, ok := tl.env[name]; return v, ok },
		connection: connection{extra: []client.Option{client.WithDialer(dial)}},
	})...)
	root.SetArgs(args)
	code = Report(&errOut, root.ExecuteContext(ctx))
	return out.String(), errOut.String(), code
}

func TestMirrorWaitsForItsNamespace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		back := time.Now().Add(2 * mirrorReport)
		run := func(context.Context) error {
			if time.Now().Before(back) {
				return mirror.ErrDestinationChanged
			}
			return mirror.ErrSuperseded
		}
		messages := 0
		err := stayInNamespace(t.Context(), run, func(string) { messages++ })
		if !errors.Is(err, mirror.ErrSuperseded) || messages != 2 {
			t.Errorf("got %v after %d messages", err, messages)
		}
	})
}
