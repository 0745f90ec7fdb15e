package testbed

import (
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// inBothTimes runs a test with sockets, and in memory.
func inBothTimes(t *testing.T, test func(t *testing.T)) {
	t.Run("real", test)
	t.Run("virtual", func(t *testing.T) { synctest.Test(t, test) })
}

// echo serves a listener until it is closed.
func echo(ln net.Listener) {
	for {
		c, err := ln.Accept()
		if err != nil {
			return
		}
		go func() {
			defer c.Close()
			_, _ = io.Copy(c, c) // ends with the connection
		}()
	}
}

func ping(c net.Conn) error {
	if _, err := c.Write([]byte{1}); err != nil {
		return err
	}
	_, err := c.Read(make([]byte, 1))
	return err
}

// A cut affects old and new connections of one host, in both directions, and no others.
func TestCut(t *testing.T) {
	inBothTimes(t, func(t *testing.T) {
		b := New(t)
		ms := b.Cluster(3)
		for _, m := range ms {
			go echo(m.Listener)
		}
		connect := func(from, to int) net.Conn {
			c, err := ms[from].Dial(t.Context(), ms[to].Address)
			must.OK(t, err)
			t.Cleanup(func() { _ = c.Close() })
			must.OK(t, ping(c))
			return c
		}
		out, in, other := connect(0, 1), connect(1, 0), connect(1, 2)
		b.Cut(ms[0].Name)
		if ping(out) == nil || ping(in) == nil {
			t.Error("a connection has survived the cut")
		}
		for _, link := range [][2]int{{0, 1}, {1, 0}} {
			if _, err := ms[link[0]].Dial(t.Context(), ms[link[1]].Address); !errors.Is(err, syscall.EHOSTUNREACH) {
				t.Errorf("link %v: %v", link, err)
			}
		}
		must.OK(t, ping(other))
		b.Heal(ms[0].Name)
		connect(0, 1)
		connect(1, 0)
	})
}

// An address refuses connections while nobody listens, and can be used again.
func TestRefusal(t *testing.T) {
	inBothTimes(t, func(t *testing.T) {
		b := New(t)
		m := b.Add("m")
		if second := b.Add("m"); second.Address == m.Address {
			t.Errorf("%s is used twice", m.Address)
		}
		must.OK(t, m.Listener.Close())
		_, err := m.Dial(t.Context(), m.Address)
		if op, ok := errors.AsType[*net.OpError](err); !ok || op.Op != "dial" || !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("got %v", err)
		}
		go echo(b.Listen(m.Address))
		c, err := m.Dial(t.Context(), m.Address)
		must.OK(t, err)
		must.OK(t, errors.Join(ping(c), c.Close()))
		if len(b.conns) > 0 {
			t.Error("a closed connection is kept")
		}
	})
}

// failing is a test that reports its failure.
type failing struct {
	testing.TB
	failure chan string
}

func (f failing) Fatalf(format string, args ...any) {
	f.failure <- fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestWaitsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := failing{t, make(chan string)}
		for want, wait := range map[string]func(){
			"a leader: EOF":     func() { Eventually(f, "a leader", func() error { return io.EOF }) },
			"a vote":            func() { Until(f, "a vote", func() bool { return false }) },
			"value of type int": func() { Await(f, make(chan int)) },
		} {
			begin := time.Now()
			go wait()
			if got := <-f.failure; !strings.Contains(got, want) || time.Since(begin).Round(time.Second) != Timeout {
				t.Errorf("%q after %v, want %q", got, time.Since(begin), want)
			}
		}
	})
}

func TestLagFollowsSeed(t *testing.T) {
	if Lag(t) != nil {
		t.Error("members lag in real time")
	}
	delays := func(seed string) (all []time.Duration) {
		t.Setenv(testenv.SeedEnv, seed)
		synctest.Test(t, func(t *testing.T) {
			lag := Lag(t)
			for range 100 {
				begin := time.Now()
				lag()
				all = append(all, time.Since(begin))
			}
		})
		return all
	}
	first := delays("1")
	if !slices.Equal(first, delays("1")) || slices.Equal(first, delays("2")) {
		t.Error("the seed does not determine the delays")
	}
	if slices.Min(first) != 0 || slices.Max(first) < maxLag/2 || slices.Max(first) > maxLag {
		t.Errorf("the delays are %v", first)
	}
}
