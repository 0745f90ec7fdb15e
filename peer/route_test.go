package peer

import (
	"context"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/pkg/clock"
	"github.com/coordd/coordd/pkg/transport"
)

// States of a firewall.
const (
	passing            = iota
	dropping           // new connections get no answer, and open ones stall
	refusing           // new connections are refused, and open ones stall
	holding            // new connections are opened, but all stall, as if the other process were paused
	healed             // the first connection still stalls
	keeping            // new connections get no answer, but open ones work
	keepingAndRefusing // new connections are refused, but open ones work
)

// firewall is in front of the connections that a member opens.
type firewall struct {
	dial  func(context.Context, string) (net.Conn, error)
	state atomic.Int32
	dials atomic.Int32
}

func (f *firewall) use(c *Config) {
	c.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
		first := f.dials.Add(1) == 1
		switch f.state.Load() {
		case dropping, keeping:
			<-ctx.Done()
			return nil, ctx.Err()
		case refusing, keepingAndRefusing:
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
		}
		conn, err := f.dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		c := &walledConn{Conn: conn, buffer: make(chan string, 1000)}
		c.ctx, c.cancel = context.WithCancel(context.Background())
		go c.forward(func() bool { s := f.state.Load(); return s == passing || s >= keeping || s == healed && !first })
		return c, nil
	}
}

// walledConn buffers writes, as a socket does.
type walledConn struct {
	net.Conn
	buffer chan string
	ctx    context.Context
	cancel context.CancelFunc
}

func (c *walledConn) Write(p []byte) (int, error) {
	select {
	case c.buffer <- string(p):
		return len(p), nil
	case <-c.ctx.Done():
		return 0, net.ErrClosed
	}
}

func (c *walledConn) forward(passes func() bool) {
	for {
		select {
		case p := <-c.buffer:
			for !passes() {
				if clock.Sleep(c.ctx, 10*time.Millisecond) != nil {
					return
				}
			}
			_, _ = c.Conn.Write([]byte(p)) // the reader gets the error, too
		case <-c.ctx.Done():
			return
		}
	}
}

func (c *walledConn) Close() error {
	c.cancel()
	return c.Conn.Close()
}

func advertising(url string) options {
	return func(c *Config) { c.URLs = func() []string { return []string{url} } }
}

// pair is two members that exchange messages. The connections of a pass a firewall.
type pair struct {
	firewall
	back firewall // of b
	n    *pipes
	a, b *end
	sent uint64
	gone atomic.Int32 // calls of Config.Gone at a
}

func newPair(t *testing.T, state int32, ofB ...options) *pair {
	p := &pair{n: newPipes()}
	// A member that is called by a stranger connects to it, and again when it learns its URL. Tests count connections,
	// so none opens before both know each other.
	introduced := make(chan struct{})
	p.dial = func(ctx context.Context, addr string) (net.Conn, error) {
		<-introduced
		return p.n.dial(ctx, addr)
	}
	p.back.dial = p.dial
	p.state.Store(state)
	p.a = newEndOn(t, 1, p.n.listen("a"), p.use, advertising("http://a:1"), func(c *Config) { c.Gone = func(uint64) { p.gone.Add(1) } })
	p.b = newEndOn(t, 2, p.n.listen("b"), append([]options{p.back.use, advertising("http://b:1")}, ofB...)...)
	synctest.Wait()
	p.a.knows(p.b)
	p.b.knows(p.a)
	close(introduced)
	p.talk(time.Second)
	return p
}

// talk sends numbered proposals to b, and pulses to a.
func (p *pair) talk(d time.Duration) {
	for range d / (100 * time.Millisecond) {
		p.sent++
		p.a.tr.Send([]*raftpb.Message{message(raftpb.MsgProp, 1, 2, p.sent)})
		p.b.tr.Send([]*raftpb.Message{message(raftpb.MsgBeat, 2, 1, 0)})
		time.Sleep(100 * time.Millisecond)
	}
	synctest.Wait()
}

// expect checks the direction, that the proposals from first on have arrived, in order, and none twice.
func (p *pair) expect(reversed bool, first uint64) {
	t := p.a.t
	t.Helper()
	if p.a.tr.Reversed(2) != reversed || p.b.tr.Reversed(1) || p.gone.Load() > 0 {
		t.Fatalf("reversed: %t and %t; gone: %d", p.a.tr.Reversed(2), p.b.tr.Reversed(1), p.gone.Load())
	}
	count := make([]int, p.sent+1)
	p.b.note(func() {
		for i, m := range p.b.got {
			if i > 0 && m.GetIndex() < p.b.got[i-1].GetIndex() {
				t.Errorf("proposal %d has arrived after %d", m.GetIndex(), p.b.got[i-1].GetIndex())
			}
			count[m.GetIndex()]++
		}
	})
	for i, n := range count {
		if n > 1 || n == 0 && uint64(i) >= first {
			t.Fatalf("proposal %d of %d has arrived %d times", i, p.sent, n)
		}
	}
	must.OK(t, p.renew())
}

func (p *pair) renew() error {
	_, err := p.a.tr.LeaseKeepAlive(p.a.t.Context(), 2, &peerpb.LeaseKeepAliveRequest{})
	return err
}

func TestReversal(t *testing.T) {
	for _, states := range [][2]int32{{passing, dropping}, {passing, refusing}, {dropping, dropping}, {refusing, refusing}} {
		synctest.Test(t, func(t *testing.T) {
			p := newPair(t, states[0])
			p.expect(states[0] != passing, p.sent)
			p.state.Store(states[1])
			var returned atomic.Bool
			go func() { _ = p.renew(); returned.Store(true) }()
			p.talk(2 * time.Second)
			first := p.sent
			if p.expect(true, first); !returned.Load() {
				t.Error("a call still waits on the dead connection")
			}
			if err := p.a.tr.Failure(2); err == nil || !strings.Contains(err.Error(), p.b.url()) {
				t.Errorf("the reason is %v", err)
			}
			p.talk(time.Minute)
			if lines, dials := p.a.logs.Len(), p.back.dials.Load(); lines > 6 || dials != 3 {
				t.Errorf("%d lines in the log, and %d connections", lines, dials)
			}

			// A transfer outlasts the return to the direct way.
			p.a.note(func() { p.a.file = fileOf(9, randomBytes(1<<20)) })
			p.b.note(func() { p.b.stored = func(context.Context) { time.Sleep(6 * time.Second) } })
			p.a.tr.Send([]*raftpb.Message{snapMessage(1, 2, 9)})
			synctest.Wait()
			p.state.Store(passing)
			p.talk(dialTimeout + 2*directPause)
			p.expect(false, first)
			p.a.until("the snapshot is sent", func() bool { return len(p.a.snapshots) == 1 && p.a.snapshots[0] })
		})
	}
}

// A new rule of a firewall usually spares open connections, so the stream stays direct.
func TestCallsBesideAStreamThatAFirewallSpares(t *testing.T) {
	for _, state := range []int32{keeping, keepingAndRefusing} {
		synctest.Test(t, func(t *testing.T) {
			p := newPair(t, passing)
			p.state.Store(state)
			p.expect(false, p.sent)
		})
	}
}

// A stream that was only delayed delivers no proposals after later ones.
func TestStalledStreamIsReplaced(t *testing.T) {
	for _, state := range []int32{healed, dropping} {
		synctest.Test(t, func(t *testing.T) {
			p := newPair(t, passing)
			since := p.a.tr.ActiveSince(2)
			p.state.Store(state)
			p.talk(2 * time.Second)
			first := p.sent
			p.expect(state == dropping, first)
			p.state.Store(passing)
			p.talk(5 * time.Second)
			if p.expect(false, first); p.a.tr.ActiveSince(2) != since {
				t.Error("the member counted as disconnected")
			}
		})
	}
}

// The address is reserved for documentation, and nobody connects to it.
func TestCloneIsNotAtHome(t *testing.T) {
	for url, want := range map[string]bool{"http://127.0.0.1:1": true, "https://[::1]:1": true, "http://203.0.113.77:1": false} {
		tr := new(Transport)
		if advertising(url)(&tr.cfg); tr.atHome(t.Context()) != want {
			t.Errorf("%s: want %t", url, want)
		}
	}
}

func TestPauseReplacesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, passing)
		p.talk(time.Minute)
		if time.Sleep(time.Minute); p.dials.Load() != 1 {
			t.Errorf("%d connections without a fault", p.dials.Load())
		}
		p.state.Store(holding)
		p.talk(3 * time.Second)
		p.state.Store(passing)
		p.talk(time.Second)
		if p.expect(false, 1); p.a.unreachable[2] > 0 || p.back.dials.Load() != 1 {
			t.Error("the stream was replaced")
		}
	})
}

func TestReversedMemberRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, passing)
		p.state.Store(refusing)
		p.talk(2 * time.Second)
		p.expect(true, p.sent)
		must.OK(t, p.b.tr.Close())
		if synctest.Wait(); p.gone.Load() == 0 {
			t.Error("the member is not reported as gone")
		}
		p.b = newEndOn(t, 2, p.n.listen("b"), p.back.use, advertising("http://b:1"))
		synctest.Wait()
		p.b.knows(p.a)
		p.talk(time.Second)
		p.gone.Store(0)
		p.expect(true, p.sent)
	})
}

func TestNoReversal(t *testing.T) {
	for name, option := range map[string]options{
		"no URLs":     func(c *Config) { c.URLs = nil },
		"turned off":  func(c *Config) { c.NoCallbacks = true },
		"removed":     func(c *Config) { c.Admit = func(uint64) error { return errUnknownMember } },
		"foreign TLS": advertising("https://b:1"),
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newPair(t, refusing, option)
			if p.talk(5 * time.Second); len(p.b.got) > 0 || p.renew() == nil {
				t.Errorf("%s: the member is reached", name)
			}
		})
	}
}

// Copies with the settings of the original do not take its place when it stops.
func TestCopyIsNotAskedToCallBack(t *testing.T) {
	for _, copies := range []int{1, maxCopies + 2} {
		synctest.Test(t, func(t *testing.T) {
			p := newPair(t, passing)
			for range copies {
				newEndOn(t, 2, p.n.listen("copy"), p.back.use, advertising("http://b:1")).knows(p.a)
			}
			p.talk(3 * time.Second)
			must.OK(t, p.b.tr.Close())
			if p.talk(10 * time.Second); !p.a.tr.ActiveSince(2).IsZero() {
				t.Errorf("one of %d copies gets the messages", copies)
			}
		})
	}
}

func TestCallbacksAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, passing)
		p.back.state.Store(dropping)
		ctx, cancel := context.WithTimeout(t.Context(), headStart)
		defer cancel()
		var wg sync.WaitGroup
		for range 3 * maxCallbacks {
			wg.Go(func() { _, _ = (*p.a.tr.remotes.Load())[2].requestCallback(ctx, p.b.tr.process) })
		}
		if wg.Wait(); p.back.dials.Load() != 1+maxCallbacks {
			t.Errorf("%d connections", p.back.dials.Load())
		}
	})
}

// Both members check certificates on a callback as they do on a direct connection.
func TestCallbackWithTLS(t *testing.T) {
	ca, stranger := testcert.New(t), testcert.New(t)
	options := func(issuer *testcert.Authority) transport.TLSOptions {
		pair := issuer.Issue(t.TempDir(), "member", "127.0.0.1")
		return transport.TLSOptions{CertFile: pair.CertFile, KeyFile: pair.KeyFile, TrustedCAFile: ca.File}
	}
	var rejected atomic.Int32
	start := func(id uint64, state int32, ofServer, ofClient *testcert.Authority) *end {
		server, err := options(ofServer).Server()
		must.OK(t, err)
		client, err := options(ofClient).Client()
		must.OK(t, err)
		ln, err := transport.Listen(t.Context(), "https://127.0.0.1:0", transport.WithTLS(server), transport.WithClientSAN(true),
			transport.WithReject(func(transport.Rejection) { rejected.Add(1) }))
		must.OK(t, err)
		f := &firewall{dial: Dialing{}.dial}
		f.state.Store(state)
		return newEndOn(t, id, transport.NewRelay(ln), f.use, advertising("https://"+ln.Addr().String()), func(c *Config) { c.ClientTLS = client })
	}
	for _, c := range []struct{ client, server *testcert.Authority }{{ca, ca}, {stranger, ca}, {ca, stranger}} {
		rejected.Store(0)
		a, b := start(1, refusing, ca, c.client), start(2, passing, c.server, ca)
		must.OK(t, b.tr.Update(1, a.tr.cfg.URLs()))
		if c.client == c.server {
			a.reaches(b)
			_, err := a.tr.Info(t.Context(), 2, &peerpb.InfoRequest{})
			must.OK(t, err)
		} else if poll(t, "rejected", func() bool { return rejected.Load() > 1 }); a.tr.Reversed(2) {
			t.Error("a foreign certificate was accepted")
		}
		must.OK(t, a.tr.Close())
		must.OK(t, b.tr.Close())
	}
}

func TestPulses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, passing)
		if ago := time.Since(p.a.tr.Heard(2)); ago != 100*time.Millisecond || !p.a.tr.Heard(3).IsZero() {
			t.Errorf("heard %v ago", ago)
		}
		pulse := message(raftpb.MsgBeat, 1, 3, 0)
		if p.a.tr.Send([]*raftpb.Message{pulse}); p.a.unreachable[3] > 0 || !urgent(pulse) {
			t.Error("a pulse is treated like an append message")
		}
	})
}
