package rpc

import (
	"bytes"
	"io"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"

	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/internal/test/testbed"
)

// TestResetFlood checks that calls which are opened and reset at once do not pile up: other
// requests would have to wait behind their goroutines.
func TestResetFlood(t *testing.T) {
	const calls = 3000
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var most, served atomic.Int64
	done := make(chan struct{})
	count := func(srv any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) error {
		most.Store(max(most.Load(), int64(runtime.NumGoroutine())))
		err := next(srv, stream)
		if served.Add(1) == calls {
			close(done)
		}
		return err
	}
	g := serve(t, nil).NewServer(grpc.StreamInterceptor(count))
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() { _ = g.Serve(lis) })
	defer wg.Wait()
	defer g.Stop()
	conn, err := net.Dial("tcp", lis.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	wg.Go(func() { _, _ = io.Copy(io.Discard, conn) })
	before := int64(runtime.NumGoroutine())
	if _, err := conn.Write(resets(t, calls)); err != nil {
		t.Fatal(err)
	}
	testbed.Await(t, done)
	got := most.Load() - before
	if t.Logf("%d goroutines at once for %d calls that were reset", got, calls); got > 500 {
		t.Error("want at most 500")
	}
}

// resets returns the bytes of an HTTP/2 client that opens and resets n Watch streams.
func resets(t *testing.T, n int) []byte {
	var fields, out bytes.Buffer
	enc := hpack.NewEncoder(&fields)
	out.WriteString(http2.ClientPreface)
	f := http2.NewFramer(&out, nil)
	err := f.WriteSettings()
	for i := range n {
		fields.Reset()
		for _, h := range [][2]string{
			{":method", "POST"}, {":scheme", "http"}, {":path", services.Watch_Watch_FullMethodName}, {":authority", "test"},
			{"content-type", "application/grpc"}, {"te", "trailers"},
		} {
			if err == nil {
				err = enc.WriteField(hpack.HeaderField{Name: h[0], Value: h[1]})
			}
		}
		id := uint32(2*i + 1)
		if err == nil {
			err = f.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: fields.Bytes(), EndHeaders: true})
		}
		if err == nil {
			err = f.WriteRSTStream(id, http2.ErrCodeCancel)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}
