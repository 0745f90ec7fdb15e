package ctl

import (
	"context"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
)

func TestPutWithTTL(t *testing.T) {
	tl := newNamingTool(t)
	ctx, c := testnode.Context(t), tl.node.Client()
	check := func(want int64) {
		t.Helper()
		r, err := c.Get(ctx, "k")
		must.OK(t, err)
		l, err := c.TimeToLive(ctx, client.LeaseID(r.Kvs[0].Lease))
		if err != nil || l.GrantedTTL != want {
			t.Errorf("want a TTL of %d s, got %v, %v", want, l, err)
		}
	}
	for text, seconds := range map[string]int64{"3000": 3000, "0700": 700, "900s": 900, "50m": 3000} {
		tl.match(0, "^OK\n$", "put", "--ttl", text, "k", "v")
		check(seconds)
	}
	tl.stdin = "\nput --ttl 2h k v\n\n\n"
	tl.match(0, "^SUCCESS\n", "txn")
	for flags, want := range map[string]string{
		"--ttl 0": "omit --ttl", "--ttl -5": "omit --ttl", "--ttl -5s": "omit --ttl", "--ttl 9000000001": "omit --ttl",
		"--ttl=": "whole number", "--ttl 1500ms": "seconds", "--ttl 5 --lease 1f": "only one", "--ttl 5 --ignore-lease": "only one",
	} {
		tl.match(cli.ExitArguments, want, strings.Fields("put k v "+flags)...)
		tl.stdin = "\nput k v " + flags + "\n\n\n"
		tl.match(cli.ExitInput, want, "txn")
	}
	check(7200)
}

func TestExpiryIsMarked(t *testing.T) {
	testenv.SkipLong(t)
	tl := newNamingTool(t)
	tl.match(0, "OK", "put", "k/deleted", "v")
	tl.match(0, "1", "del", "k/deleted")
	tl.match(0, "OK", "put", "--ttl", "1", "k/short", "v")
	tl.wait("k/", 0)
	tl.match(0, "OK", "put", "k/z", "end")

	// watch returns the output up to a text.
	watch := func(last string, args ...string) string {
		ctx, cancel := context.WithCancel(testnode.Context(t))
		defer cancel()
		out := &stopAt{text: last, stop: cancel}
		root := &cobra.Command{Use: "coordd", SilenceErrors: true}
		root.AddCommand(commands(&settings{
			lookup:     func(string) (string, bool) { return "", false },
			connection: connection{extra: []client.Option{client.WithDialer(tl.dial)}},
		})...)
		root.SetOut(out)
		root.SetArgs(append([]string{"watch", "--rev", "1", "--prefix", "k/"}, args...))
		_ = root.ExecuteContext(ctx) // an interrupt
		return out.String()
	}
	for format, want := range map[string]string{
		"simple": "EXPIRED\nk/short\n", "fields": "DELETE\n\"Expired\" : true\n\"Key\" : \"k/short\"", "json": `"expired":true`, "protobuf": "\xa0\x06\x01",
	} {
		last := "end"
		if format == "json" {
			last = "ZW5k"
		}
		if got := watch(last, "-w", format, "--expired"); !strings.Contains(got, want) || format != "protobuf" && strings.Count(strings.ToLower(got), "expired") != 1 {
			t.Errorf("%s with --expired: %q", format, got)
		}
		if got := watch(last, "-w", format); format != "protobuf" && strings.Contains(strings.ToLower(got), "expired") || strings.Contains(got, want) {
			t.Errorf("%s: %q", format, got)
		}
	}
	const script = `echo "$ETCD_WATCH_EVENT_TYPE $ETCD_WATCH_KEY ${COORDD_WATCH_EXPIRED-unset}."`
	if got := watch(`"k/z"`, "--expired", "--", "sh", "-c", script); !strings.Contains(got, `"DELETE" "k/deleted" false.`) || !strings.Contains(got, `"DELETE" "k/short" true.`) {
		t.Errorf("command with --expired: %s", got)
	}
	if got := watch(`"k/z"`, "--", "sh", "-c", script); !strings.Contains(got, `"DELETE" "k/short" unset.`) {
		t.Errorf("command: %s", got)
	}
	tl.match(0, `(?s)  deleted  k/deleted\n.*  expired  k/short\n`, "history", "--prefix", "k/")
	tl.match(0, `"expired":true,"time":"[^"]+"}]}`, "history", "k/short", "-w", "json")
}

// stopAt collects output, and calls stop when that contains a text.
type stopAt struct {
	strings.Builder
	text string
	stop func()
}

func (w *stopAt) Write(b []byte) (int, error) { return w.WriteString(string(b)) }

func (w *stopAt) WriteString(s string) (int, error) {
	n, err := w.Builder.WriteString(s)
	if strings.Contains(w.String(), w.text) {
		w.stop()
	}
	return n, err
}

// The recipes of the manual.
func TestTimeLeftOfKey(t *testing.T) {
	tl := newNamingTool(t)
	left := []string{"lease", "timetolive", "--of-key", "k"}
	tl.match(cli.ExitFailed, "does not exist", left...)
	tl.match(0, "OK", "put", "k", "v", "--ttl", "1h")
	tl.match(0, `TTL\(3600s\)`, left...)
	tl.match(cli.ExitArguments, "add --of-key", "lease", "timetolive", "k")
	tl.match(0, "OK", "put", "k", "--ignore-value", "--ttl", "2h")
	tl.match(0, "OK", "put", "k", "w", "--ignore-lease")
	tl.match(0, `TTL\(7200s\)`, left...)
	tl.match(0, "OK", "put", "k", "--ignore-value")
	tl.match(cli.ExitFailed, "does not expire", left...)
	tl.match(0, "^k\nw\n$", "get", "k")
}
