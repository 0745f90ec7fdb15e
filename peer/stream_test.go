package peer

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/goleak"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testport"
	"github.com/coordd/coordd/pkg/raftcodec"
	"github.com/coordd/coordd/pkg/transport"
)

// A MsgSnap in a frame does not reach Raft, because its file is missing. An invalid frame ends the
// stream.
func TestStreamRefuses(t *testing.T) {
	beat := message(raftpb.MsgHeartbeat, 1, 2, 1)
	for name, junk := range map[string]func(*bufio.Writer) error{
		"of another release": func(w *bufio.Writer) error {
			return (&frame{data: []byte("junk")}).write(w)
		},
		"changed on its way": func(w *bufio.Writer) error {
			_, err := w.Write(append(frameHead(4, 0), "junk"...))
			return err
		},
		"changed in its header": func(w *bufio.Writer) error { _, err := w.WriteString(strings.Repeat("\x01", 100)); return err },
		"too large":             func(w *bufio.Writer) error { _, err := w.Write(frameHead(1<<31, 0)); return err },
	} {
		t.Run(name, func(t *testing.T) {
			a, b := newEnd(t, 1, ""), newEnd(t, 2, "")
			s, err := a.tr.open(t.Context(), a.tr.cfg.Dialing, b.url(), 2)
			must.OK(t, err)
			defer s.conn.Close()
			good := raftcodec.AppendBatch(nil, []*raftpb.Message{snapMessage(1, 2, 10), beat})
			must.OK(t, (&frame{data: good}).write(s.w))
			must.OK(t, junk(s.w))
			must.OK(t, s.w.Flush())
			must.OK(t, s.conn.SetReadDeadline(time.Now().Add(time.Minute)))
			if _, err := io.Copy(io.Discard, s.r); isTimeout(err) {
				t.Error("the stream goes on")
			}
			b.until("the good frame came", func() bool { return len(b.got) > 0 })
			b.mu.Lock()
			defer b.mu.Unlock()
			if len(b.got) != 1 || b.got[0].GetType() != raftpb.MsgHeartbeat {
				t.Errorf("stepped %v", b.got)
			}
			if b.logs.FilterMessage("received an invalid frame from another member").Len() != 1 {
				t.Error("it is not logged")
			}
		})
	}
}

// frameHead returns a frame header with any length and checksum.
func frameHead(size, sum uint32) []byte {
	h := binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(nil, size), sum)
	h = binary.LittleEndian.AppendUint64(h, 0) // the origin
	return binary.LittleEndian.AppendUint32(h, crc32.Checksum(h, castagnoli))
}

// An HTTP client on the peer port, and a member that reaches another HTTP server, get an error that
// explains this.
func TestStreamIsAskedFor(t *testing.T) {
	a, b := newEnd(t, 1, ""), newEnd(t, 2, "")
	get := func(path string, header http.Header) (int, string) {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, b.url()+path, nil)
		must.OK(t, err)
		req.Header = header
		client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
		resp, err := client.Do(req)
		must.OK(t, err)
		defer func() { _ = resp.Body.Close() }()
		text, err := io.ReadAll(resp.Body)
		must.OK(t, err)
		return resp.StatusCode, string(text)
	}
	member := http.Header{}
	for key, v := range a.tr.identity(2) {
		member.Set(key, v[0])
	}
	if code, _ := get("/", member); code != http.StatusNotFound {
		t.Errorf("another path: %d", code)
	}
	for _, path := range []string{streamPath, callbackPath} { // a web page can send these requests
		if code, text := get(path, member); code != http.StatusUpgradeRequired || !strings.Contains(text, "only for members") {
			t.Errorf("%s without an upgrade: %d %s", path, code, text)
		}
	}
	member.Set("Upgrade", "coordd-messages/1")
	if code, text := get(streamPath, http.Header{"Upgrade": {"websocket"}}); code != http.StatusForbidden || !strings.Contains(text, "carries no ids") {
		t.Errorf("nobody: %d %s", code, text)
	}
	if code, text := get(streamPath, member); code != http.StatusUpgradeRequired || !strings.Contains(text, "same release") {
		t.Errorf("another protocol: %d %s", code, text)
	}
	web := http.Server{Handler: http.NotFoundHandler()}
	ln, err := net.Listen("tcp", testport.Address(t))
	must.OK(t, err)
	served := make(chan error, 1)
	go func() { served <- web.Serve(ln) }()
	if _, err := a.tr.open(t.Context(), a.tr.cfg.Dialing, "http://"+ln.Addr().String(), 2); err == nil || !strings.Contains(err.Error(), "is this the peer URL of a member?") {
		t.Errorf("a web server: %v", err)
	}
	must.OK(t, web.Close())
	if err := <-served; !errors.Is(err, http.ErrServerClosed) {
		t.Error(err)
	}
}

// With an https URL, messages and calls use TLS. Only members with a trusted certificate are
// accepted, in both directions.
func TestStreamWithTLS(t *testing.T) {
	ca, stranger := testcert.New(t), testcert.New(t)
	options := func(ca *testcert.Authority) transport.TLSOptions {
		pair := ca.Issue(t.TempDir(), "member", "127.0.0.1", "localhost")
		return transport.TLSOptions{CertFile: pair.CertFile, KeyFile: pair.KeyFile, TrustedCAFile: ca.File}
	}
	client := func(o transport.TLSOptions) func(*Config) {
		c, err := o.Client()
		must.OK(t, err)
		return func(cfg *Config) { cfg.ClientTLS = c }
	}
	served, err := options(ca).Server()
	must.OK(t, err)
	for i, url := range []string{"https://127.0.0.1:0", "unixs://" + filepath.Join(t.TempDir(), "socket")} {
		ln, err := transport.Listen(t.Context(), url, transport.WithTLS(served))
		must.OK(t, err)
		b := newEndOn(t, 2, ln)
		clear := "http://" + b.addr
		if i == 0 {
			url = "https://" + b.addr
		} else {
			clear = strings.Replace(url, "unixs", "unix", 1)
		}
		trusting := newEnd(t, 1, "", client(options(ca)))
		must.OK(t, trusting.tr.Update(2, []string{url}))
		trusting.connected(b)
		trusting.tr.Send([]*raftpb.Message{message(raftpb.MsgVote, 1, 2, 7)})
		b.until("delivered", func() bool { return len(b.got) == 1 })
		if _, err := trusting.tr.Info(t.Context(), 2, &peerpb.InfoRequest{}); err != nil {
			t.Errorf("a call: %v", err)
		}
		wary := newEnd(t, 3, "", client(options(stranger)))
		if _, err := wary.tr.open(t.Context(), wary.tr.cfg.Dialing, url, 2); err == nil || !strings.Contains(err.Error(), "unknown authority") {
			t.Errorf("a certificate of a foreign authority: %v", err)
		}
		foreign := options(stranger)
		foreign.TrustedCAFile = ca.File
		refused := newEnd(t, 4, "", client(foreign))
		if _, err := refused.tr.open(t.Context(), refused.tr.cfg.Dialing, url, 2); err == nil {
			t.Error("a member with a foreign certificate was accepted")
		}
		if _, err := trusting.tr.open(t.Context(), trusting.tr.cfg.Dialing, clear, 2); err == nil {
			t.Error("a stream without TLS was accepted")
		}
	}
}

// Both ends notice within deadAfter that a link loses all data. Once it works again, it is used
// again.
func TestDeadLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newPipes()
		var broken, gone atomic.Int64
		a := newEndOn(t, 1, n.listen("a"), func(c *Config) {
			c.Dialer = n.dial
			c.Hooks.Disconnected = func(uint64) { gone.Add(1) }
		})
		b := newEndOn(t, 2, n.listen("b"), func(c *Config) { c.Hooks.Broken = func(uint64) { broken.Add(1) } })
		a.knows(b)
		a.connected(b)
		time.Sleep(time.Hour)
		if broken.Load()+gone.Load() > 0 {
			t.Fatalf("a stream on which nothing is sent broke: %d, %d", broken.Load(), gone.Load())
		}
		n.set(func() { n.dead = true })
		time.Sleep(deadAfter + ackInterval + time.Second)
		synctest.Wait()
		if broken.Load() != 1 || gone.Load() != 1 || !a.tr.ActiveSince(2).IsZero() {
			t.Errorf("after %v: the receiver found %d broken, the sender %d", deadAfter+ackInterval+time.Second, broken.Load(), gone.Load())
		}
		n.set(func() { n.dead = false })
		a.connected(b)
		a.tr.Send([]*raftpb.Message{message(raftpb.MsgVote, 1, 2, 7)})
		b.until("delivered", func() bool { return len(b.got) == 1 })
	})
}

// A member that closes each connection is logged once.
func TestTroubleIsLoggedOnce(t *testing.T) {
	testenv.SkipLong(t)
	for name, do := range map[string]func(*net.TCPConn) error{
		"breaks off": func(c *net.TCPConn) error { return errors.Join(c.SetLinger(0), c.Close()) },
		"hangs up":   func(c *net.TCPConn) error { return c.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			ln, err := net.Listen("tcp", testport.Address(t))
			must.OK(t, err)
			tries := make(chan error, 100)
			go func() {
				defer close(tries)
				for {
					c, err := ln.Accept()
					if err != nil {
						return
					}
					_, err = c.Read(make([]byte, 1))
					tries <- errors.Join(err, do(c.(*net.TCPConn)))
				}
			}()
			a := newEnd(t, 1, "")
			must.OK(t, a.tr.Update(2, []string{"http://" + ln.Addr().String()}))
			for range 6 {
				must.OK(t, <-tries)
			}
			must.OK(t, ln.Close())
			must.OK(t, a.tr.Close())
			for err := range tries {
				must.OK(t, err)
			}
			texts := map[string]bool{}
			for _, l := range a.logs.FilterMessage("cannot reach another member").All() {
				texts[l.ContextMap()["error"].(string)] = true
			}
			// The error for a closed connection depends on whether a read or a write meets it
			// first.
			if n := len(a.logs.All()); n > len(texts)+1 || len(texts) > 3 {
				t.Errorf("%d lines: %v", n, texts)
			}
		})
	}
}

// Failures that differ each time, or that come and go, do not fill the log.
func TestChangingTroubleIsLoggedSparsely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newPipes()
		tries := 0
		a := newEndOn(t, 1, n.listen("a"), func(c *Config) {
			c.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
				if tries++; tries < 1000 {
					return nil, fmt.Errorf("try %d", tries)
				}
				conn, err := n.dial(ctx, addr)
				if err == nil {
					time.AfterFunc(time.Second, func() { _ = conn.Close() })
				}
				return conn, err
			}
		})
		a.knows(newEndOn(t, 2, n.listen("b")))
		time.Sleep(10 * time.Minute)
		synctest.Wait()
		if lines := a.logs.Len(); tries < 1000 || lines < 10 || lines > 40 {
			t.Errorf("%d lines for %d tries in ten minutes", lines, tries)
		}
	})
}

// When a stream breaks after a long time, the same URL is tried first.
func TestGoodURLIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newPipes()
		var last net.Conn // used only after the stream was opened
		a := newEndOn(t, 1, n.listen("a"), func(c *Config) {
			c.Dialer = func(ctx context.Context, addr string) (conn net.Conn, err error) {
				if addr == "hole:1" {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				last, err = n.dial(ctx, addr)
				return last, err
			}
		})
		b := newEndOn(t, 2, n.listen("b"))
		must.OK(t, a.tr.Update(2, []string{b.url(), "http://hole:1"}))
		a.connected(b)
		time.Sleep(10 * time.Minute)
		before, begin := a.tr.ActiveSince(2), time.Now()
		must.OK(t, last.Close())
		poll(t, "connected again", func() bool { since := a.tr.ActiveSince(2); return !since.IsZero() && since != before })
		if took := time.Since(begin); took > time.Second {
			t.Errorf("it took %v", took)
		}
	})
}

// A gRPC connection to a member that reads nothing delays neither a change of the member's URLs nor
// Close, and leaves no goroutine behind.
func TestStuckConnectionIsLeft(t *testing.T) {
	for name, leave := range map[string]func(a *end) error{
		"other URL": func(a *end) error { return a.tr.Update(2, []string{"http://127.0.0.1:1"}) },
		"removed":   func(a *end) error { a.tr.Remove(2); return nil },
		"closed":    func(a *end) error { return a.tr.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			var stuck atomic.Bool
			writes := make(chan struct{}, 10)
			a := newEnd(t, 1, "", func(c *Config) {
				c.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
					conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
					return &stuckConn{Conn: conn, stuck: &stuck, writes: writes, closed: make(chan struct{})}, err
				}
			})
			b := newEnd(t, 2, "")
			a.knows(b)
			_, err := a.tr.Info(t.Context(), 2, &peerpb.InfoRequest{})
			must.OK(t, err)
			stuck.Store(true)
			must.OK(t, b.tr.Close())
			<-writes // gRPC tries to write a GOAWAY frame
			must.OK(t, leave(a))
			must.OK(t, a.tr.Close())
			goleak.VerifyNone(t)
		})
	}
}

// stuckConn blocks all writes once it is stuck, until it is closed.
type stuckConn struct {
	net.Conn
	stuck  *atomic.Bool
	writes chan<- struct{} // receives a token for each blocked write
	once   sync.Once
	closed chan struct{}
}

func (c *stuckConn) Write(p []byte) (int, error) {
	if c.stuck.Load() {
		c.writes <- struct{}{}
		<-c.closed
		return 0, net.ErrClosed
	}
	return c.Conn.Write(p)
}

func (c *stuckConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

// A sender that pings but does not read the responses loses its stream, like one that sends
// nothing.
func TestAnswersAreTaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newPipes()
		broken := make(chan struct{}, 1)
		a := newEndOn(t, 1, n.listen("a"), func(c *Config) { c.Dialer = n.dial })
		b := newEndOn(t, 2, n.listen("b"), func(c *Config) { c.Hooks.Broken = func(uint64) { broken <- struct{}{} } })
		s, err := a.tr.open(t.Context(), a.tr.cfg.Dialing, b.url(), 2)
		must.OK(t, err)
		begin := time.Now()
		must.OK(t, errors.Join((&frame{}).write(s.w), s.w.Flush()))
		<-broken
		if took := time.Since(begin); took > deadAfter+ackInterval {
			t.Errorf("it took %v", took)
		}
	})
}

// A message that takes minutes on a slow link arrives, and round trips are measured.
func TestSlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newPipes()
		var trips atomic.Int64
		var broken atomic.Int64
		a := newEndOn(t, 1, n.listen("a"), func(c *Config) {
			c.Dialer = n.dial
			c.Hooks.RoundTrip = func(uint64, time.Duration) { trips.Add(1) }
			c.Hooks.Disconnected = func(uint64) { broken.Add(1) }
		})
		b := newEndOn(t, 2, n.listen("b"))
		a.knows(b)
		a.connected(b)
		time.Sleep(10 * pingInterval)
		synctest.Wait()
		if trips.Load() < 9 {
			t.Errorf("%d round trips measured", trips.Load())
		}
		n.set(func() { n.rate = 100 << 10 })
		data := randomBytes(12 << 20) // takes two minutes
		a.tr.Send([]*raftpb.Message{message(raftpb.MsgApp, 1, 2, 1, &raftpb.Entry{Data: data})})
		time.Sleep(3 * time.Minute)
		b.until("delivered", func() bool { return len(b.got) == 1 })
		if broken.Load() > 0 {
			t.Error("the stream broke")
		}
		if string(b.got[0].GetEntries()[0].GetData()) != string(data) {
			t.Error("other data")
		}
	})
}

// pipes is a network in memory.
type pipes struct {
	mu        sync.Mutex // guards the fields below
	listeners map[string]*pipeListener
	dead      bool // written data is lost
	rate      int  // in bytes per second; 0 means no limit
}

func newPipes() *pipes { return &pipes{listeners: map[string]*pipeListener{}} }

func (n *pipes) set(change func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change()
}

func (n *pipes) listen(name string) net.Listener {
	l := &pipeListener{addr: pipeAddr(name + ":1"), conns: make(chan net.Conn), closed: make(chan struct{})}
	n.set(func() { n.listeners[string(l.addr)] = l })
	return l
}

func (n *pipes) dial(ctx context.Context, addr string) (net.Conn, error) {
	n.mu.Lock()
	l := n.listeners[addr]
	n.mu.Unlock()
	here, there := net.Pipe()
	select {
	case l.conns <- &pipeConn{there, n}:
		return &pipeConn{here, n}, nil
	case <-l.closed:
		return nil, errors.New("connection refused")
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

type pipeListener struct {
	addr   pipeAddr
	conns  chan net.Conn
	once   sync.Once
	closed chan struct{}
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error   { l.once.Do(func() { close(l.closed) }); return nil }
func (l *pipeListener) Addr() net.Addr { return l.addr }

type pipeAddr string

func (pipeAddr) Network() string  { return "pipe" }
func (a pipeAddr) String() string { return string(a) }

// pipeConn is one end of a connection.
type pipeConn struct {
	net.Conn
	n *pipes
}

func (c *pipeConn) Write(p []byte) (int, error) {
	c.n.mu.Lock()
	dead, rate := c.n.dead, c.n.rate
	c.n.mu.Unlock()
	if dead {
		return len(p), nil
	}
	done := 0
	for done < len(p) {
		piece := p[done:min(done+4<<10, len(p))]
		if rate > 0 {
			time.Sleep(time.Second * time.Duration(len(piece)) / time.Duration(rate))
		}
		n, err := c.Conn.Write(piece)
		done += n
		if err != nil {
			return done, err
		}
	}
	return done, nil
}

// A member that was killed is not reported as one of another release.
func TestResponseError(t *testing.T) {
	for response, want := range map[string]string{
		"":                            "the connection failed",
		"HTTP/1.1 101 Switch":         "the connection failed",
		"SSH-2.0-OpenSSH_9.6\r\n\r\n": "not that of a member",
	} {
		_, err := http.ReadResponse(bufio.NewReader(strings.NewReader(response)), nil)
		if got := responseError(err).Error(); !strings.Contains(got, want) {
			t.Errorf("the error for %q is %q", response, got)
		}
	}
	reset := &net.OpError{Op: "read", Net: "tcp", Err: syscall.ECONNRESET}
	if got := responseError(reset).Error(); !strings.Contains(got, "the connection failed") {
		t.Errorf("the error for a reset connection is %q", got)
	}
}
