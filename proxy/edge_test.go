package proxy_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"runtime/trace"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/proxy"
)

// A client that has received an event does not read the value before it, also if another client delays the watch that
// keeps the cache valid.
func TestReadAfterEvent(t *testing.T) {
	n := testnode.Start(t)
	address := serve(t, []*embed.Node{n}, func(cfg *proxy.Config) { cfg.MaxBehindBytes = 64 << 10 })
	c, ctx := connect(t, address), testnode.Context(t)
	get := func() string {
		r, err := c.Get(ctx, "k", client.WithSerializable())
		must.OK(t, err)
		return string(r.Kvs[0].Value)
	}
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithStaticStreamWindowSize(64<<10), grpc.WithStaticConnWindowSize(64<<10))
	must.OK(t, err)
	defer conn.Close()
	stuck, err := services.NewWatchClient(conn).Watch(ctx)
	must.OK(t, err)
	must.OK(t, stuck.Send(&rpcpb.WatchRequest{RequestUnion: &rpcpb.WatchRequest_CreateRequest{CreateRequest: &rpcpb.WatchCreateRequest{Key: []byte("k")}}}))
	_, err = stuck.Recv()
	must.OK(t, err)
	for range 64 { // more than all buffers have
		_, err := n.Client().Put(ctx, "k", strings.Repeat("x", 128<<10))
		must.OK(t, err)
	}
	w := c.Watch(ctx, "k", client.WithPrevKV(), client.WithCreatedNotify()) // shares nothing with the other one
	_, err = w.Next(ctx)
	must.OK(t, err)
	for i := range 5 {
		for range 3 { // the last ones may come from the cache
			get()
		}
		value := fmt.Sprint("new", i)
		_, err := n.Client().Put(ctx, "k", value)
		must.OK(t, err)
		r, err := w.Next(ctx)
		must.OK(t, err)
		if got := string(r.Events[0].Kv.Value); got != value {
			t.Fatalf("event %q, want %q", got, value)
		}
		if got := get(); got != value {
			t.Fatalf("read %.10q after the event, want %q", got, value)
		}
	}
}

// A client that does not complete its handshake is disconnected. Otherwise it would delay the end of the proxy.
func TestIncompleteHandshake(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	conn, err := net.Dial("tcp", serve(t, []*embed.Node{testnode.Start(t)}, nil))
	must.OK(t, err)
	defer conn.Close() // error ignored: nobody reads what was sent
	_, err = io.WriteString(conn, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
	must.OK(t, err)
	must.OK(t, conn.SetReadDeadline(time.Now().Add(time.Minute)))
	if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the client is still connected after a minute")
	}
}

// Metadata that a member would refuse is refused by the proxy. The client cannot send such bytes, so the test uses
// HTTP.
func TestMetadata(t *testing.T) {
	n := testnode.Start(t)
	address := serve(t, []*embed.Node{n}, nil)
	var p http.Protocols
	p.SetUnencryptedHTTP2(true)
	c := http.Client{Transport: &http.Transport{Protocols: &p}}
	defer c.CloseIdleConnections()
	for _, key := range []string{"token", "authorization", "client-api-version"} {
		for value, code := range map[string]string{"3.7\xff\xfe": "3", "3.7": "0"} {
			body := append([]byte{0, 0, 0, 0, 3}, "\x0a\x01k"...) // the key k
			r, err := http.NewRequestWithContext(testnode.Context(t), http.MethodPost, "http://"+address+"/etcdserverpb.KV/Range", bytes.NewReader(body))
			must.OK(t, err)
			r.Header.Set("Content-Type", "application/grpc")
			r.Header.Set("Te", "trailers")
			r.Header.Set(key, value)
			resp, err := c.Do(r)
			must.OK(t, err)
			_, err = io.Copy(io.Discard, resp.Body)
			must.OK(t, err)
			must.OK(t, resp.Body.Close())
			want(t, fmt.Sprintf("code for %s: %q", key, value), resp.Trailer.Get("Grpc-Status")+resp.Header.Get("Grpc-Status"), code)
		}
	}
	ctx := metadata.AppendToOutgoingContext(testnode.Context(t), "token", strings.Repeat("x", 1<<20))
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	must.OK(t, err)
	defer conn.Close()
	if r, err := services.NewKVClient(conn).Range(ctx, &rpcpb.RangeRequest{Key: []byte("k")}); err == nil {
		t.Errorf("with 1 MiB of metadata: %v", r)
	}
}

// A profile that is being recorded does not delay the end of the proxy. Its client gets what there is.
func TestCloseEndsProfile(t *testing.T) {
	p, address, served := begin(t, nil, func(cfg *proxy.Config) { cfg.Endpoints, cfg.Pprof = []string{"127.0.0.1:1"}, true })
	size := make(chan int64, 1)
	go func() {
		resp, err := http.Get("http://" + address + "/debug/pprof/trace?seconds=600")
		if err != nil {
			size <- 0
			return
		}
		defer resp.Body.Close() // error ignored: the body has been read
		n, _ := io.Copy(io.Discard, resp.Body)
		size <- n
	}()
	for !trace.IsEnabled() {
		<-time.After(time.Millisecond)
	}
	ctx := testnode.Context(t)
	p.Close(ctx)
	must.OK(t, ctx.Err())
	must.OK(t, <-served)
	if n := <-size; n == 0 {
		t.Error("the client got no profile")
	}
}

// The profiles have the command line, so no web page may read them. Monitors may use any name.
func TestPagesRefuseWebPages(t *testing.T) {
	p, address, served := begin(t, nil, func(cfg *proxy.Config) { cfg.Endpoints, cfg.Pprof = []string{"127.0.0.1:1"}, true })
	for _, x := range []struct {
		path, host, site string
		want             int
	}{
		{"/debug/pprof/cmdline", "localhost", "", http.StatusOK},
		{"/debug/pprof/cmdline", "localhost", "cross-site", http.StatusForbidden},
		{"/debug/pprof/cmdline", "rebound.example", "", http.StatusMisdirectedRequest},
		{"/proxy/health", "monitored.example", "", http.StatusOK},
		{"/proxy/metrics", "monitored.example", "", http.StatusOK},
	} {
		r := must.Get(http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+address+x.path, nil))(t)
		r.Host = x.host
		r.Close = true
		r.Header.Set("Sec-Fetch-Site", x.site)
		resp := must.Get(http.DefaultClient.Do(r))(t)
		if must.OK(t, resp.Body.Close()); resp.StatusCode != x.want {
			t.Errorf("%+v: %s", x, resp.Status)
		}
	}
	p.Close(testnode.Context(t))
	must.OK(t, <-served)
}
