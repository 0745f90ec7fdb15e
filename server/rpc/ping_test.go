package rpc

import (
	"bytes"
	"net"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"

	"golang.org/x/net/http2"
	"pgregory.net/rapid"

	"github.com/coordd/coordd/protocol/hangup"
)

// wire is a connection to a client that is part of the test.
type wire struct {
	net.Conn
	out, in bytes.Buffer // what the server has written, and what it has not read
}

func (w *wire) Write(p []byte) (int, error) { return w.out.Write(p) }
func (w *wire) Read(p []byte) (int, error)  { return w.in.Read(p) }

// Pings come between the frames of gRPC, however these are divided into writes, and never inside a
// header block. The result of a ping is reported after the response, and not after a response to an
// earlier ping.
func TestPingsBetweenFrames(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) { synctest.Test(t, func(*testing.T) { testPingsBetweenFrames(rt) }) })
}

func testPingsBetweenFrames(t *rapid.T) {
	stream := drawFrames(t)
	sent := bytes.Clone(stream.Bytes())
	w := &wire{}
	c := newPingConn(w)
	client := http2.NewFramer(&w.in, nil)
	w.in.WriteString(http2.ClientPreface)
	type call struct {
		written  int // length of everything that was written before the call
		response <-chan struct{}
	}
	var calls []call
	seen := 0 // length of what the client has read
	respond := func() (pinged bool) {
		text := w.out.String()
		i := strings.Index(text[seen:], hangup.PingFrame)
		if i < 0 {
			return false
		}
		seen += i + len(hangup.PingFrame)
		_ = client.WriteData(1, false, make([]byte, rapid.IntRange(0, 20).Draw(t, "data before the response")))
		_ = client.WritePing(true, [8]byte([]byte("another ")))
		_ = client.WritePing(true, [8]byte([]byte(hangup.PingFrame[9:])))
		p := make([]byte, rapid.IntRange(1, 100).Draw(t, "read"))
		for w.in.Len() > 0 {
			_, _ = c.Read(p)
		}
		synctest.Wait()
		return true
	}
	for stream.Len() > 0 {
		switch rapid.IntRange(0, 3).Draw(t, "step") {
		case 0:
			calls = append(calls, call{w.out.Len(), c.ping()})
			synctest.Wait()
		case 1:
			respond()
		default:
			_, _ = c.Write(stream.Next(rapid.SampledFrom([]int{1, 8, 9, 10, 50000}).Draw(t, "write")))
		}
		for _, call := range calls {
			if isClosed(call.response) && call.written > seen-len(hangup.PingFrame) {
				t.Fatal("a response to an earlier ping counts")
			}
		}
	}
	for respond() {
	}
	for _, call := range calls {
		if !isClosed(call.response) {
			t.Fatal("a ping without a result, although the client responds")
		}
	}
	if rest := strings.ReplaceAll(w.out.String(), hangup.PingFrame, ""); rest != string(sent) {
		t.Fatal("the frames of gRPC have changed")
	}
	r := http2.NewFramer(nil, &w.out)
	r.SetMaxReadFrameSize(1 << 20)
	for w.out.Len() > 0 {
		if _, err := r.ReadFrame(); err != nil { // also if a header block is interrupted
			t.Fatal(err)
		}
	}
}

// drawFrames returns frames as gRPC may write them.
func drawFrames(t *rapid.T) *bytes.Buffer {
	var stream bytes.Buffer
	f := http2.NewFramer(&stream, nil)
	for range rapid.IntRange(1, 10).Draw(t, "frames") {
		data := make([]byte, rapid.SampledFrom([]int{0, 1, 100, 300, 70000}).Draw(t, "size"))
		switch rapid.IntRange(0, 3).Draw(t, "kind") {
		case 0:
			_ = f.WriteData(1, false, data)
		case 1:
			_ = f.WriteSettings()
		case 2:
			_ = f.WritePing(rapid.Bool().Draw(t, "ack"), [8]byte{1})
		case 3:
			parts := rapid.IntRange(0, 2).Draw(t, "continuations")
			_ = f.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: []byte("h"), EndHeaders: parts == 0})
			for ; parts > 0; parts-- {
				_ = f.WriteContinuation(1, parts == 1, data)
			}
		}
	}
	return &stream
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// A client that sends responses and reads nothing does not block its sessions, and does not cause
// more and more goroutines.
func TestPingWithoutReader(t *testing.T) {
	server, client := net.Pipe()
	c := &pingConn{Conn: server}
	for range 100 {
		response := c.ping()
		go func() { _, _ = client.Write([]byte(strings.Replace(hangup.PingFrame, "\x06\x00", "\x06\x01", 1))) }()
		for p := make([]byte, 100); !isClosed(response); {
			if _, err := c.Read(p); err != nil {
				t.Fatal(err)
			}
		}
	}
	// Only the goroutines that write pings count, because those of the client may not have ended yet.
	stacks := make([]byte, 1<<20)
	stacks = stacks[:runtime.Stack(stacks, true)]
	if got := bytes.Count(stacks, []byte("(*pingConn).startPing in goroutine")); got == 0 || got > 10 {
		t.Errorf("%d goroutines wait to write pings, want 1 to 10", got)
	}
	_ = server.Close()
}
