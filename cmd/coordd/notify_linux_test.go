package main

import (
	"crypto/rand"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testport"
)

// fakeSystemd sets NOTIFY_SOCKET. The returned function returns all further messages up to one that contains text.
func fakeSystemd(t *testing.T) (until func(text string) string) {
	name := "@coordd-test-" + rand.Text()
	conn, err := net.ListenPacket("unixgram", name)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	t.Setenv("NOTIFY_SOCKET", name)
	return func(text string) (all string) {
		t.Helper()
		_ = conn.SetDeadline(time.Now().Add(time.Minute)) // fails only if it is closed
		for b := make([]byte, 4096); !strings.Contains(all, text); {
			n, _, err := conn.ReadFrom(b)
			if err != nil {
				t.Fatalf("no %q in %q: %v", text, all, err)
			}
			all += string(b[:n]) + "\n"
		}
		return all
	}
}

func TestSystemdReady(t *testing.T) {
	member, url := serverFlags(t)
	proxy := []string{"start", "--listen-addr", "127.0.0.1:0", "--endpoints", url}
	for _, args := range [][]string{member, append([]string{"grpc-proxy"}, proxy...), append([]string{"gateway"}, proxy...)} {
		until := fakeSystemd(t)
		_, _, stop := background(t, args...)
		defer stop()
		until("READY=1")
		stop()
		until("STOPPING=1")
	}
}

// A member without a quorum reports what it waits for, and is not ready.
func TestSystemdWaiting(t *testing.T) {
	testenv.SkipLong(t)
	until := fakeSystemd(t)
	args, _ := serverFlags(t)
	port := testport.Reserve(t, 2)
	own, other := fmt.Sprintf("http://127.0.0.1:%d", port), fmt.Sprintf("http://127.0.0.1:%d", port+1)
	_, _, stop := background(t, append(args, "--name", "a", "--listen-peer-urls", own, "--initial-advertise-peer-urls", own, "--initial-cluster", "a="+own+",b="+other)...)
	defer stop()
	got := until(other)
	stop()
	if got += until("STOPPING=1"); strings.Contains(got, "READY=1") {
		t.Errorf("messages: %s", got)
	}
}

// Only progress and a quarantine extend the timeout.
func TestSystemdExtensions(t *testing.T) {
	until := fakeSystemd(t)
	notify := notifySystemd(t.Context(), zap.NewNop())
	extends := func(s embed.State, status string) {
		t.Helper()
		notify(s)
		if got, want := until(status), "STATUS=not ready: "+status+"\nEXTEND_TIMEOUT_USEC=300000000\n"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	extends(embed.State{Reason: "10 %"}, "10 %")
	for range 10_000 {
		notify(embed.State{Reason: "10 %"})
	}
	extends(embed.State{Reason: "20 %\nREADY=1"}, "20 % READY=1")
	extends(embed.State{Reason: strings.Repeat("x", 5000)}, strings.Repeat("x", maxStatus))
	for range 2 {
		extends(embed.State{Reason: "aside", Aside: true}, "aside")
	}
	for i := range 10_000 { // does not block, although nobody reads
		notify(embed.State{Reason: fmt.Sprint(i)})
	}
	notify(embed.State{})
	until("READY=1")
}
