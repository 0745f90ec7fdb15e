package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	collectorpb "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/coordd/coordd/client"
)

// collector receives spans, like the collector of OpenTelemetry.
type collector struct {
	collectorpb.UnimplementedTraceServiceServer
	mu    sync.Mutex // guards the fields below
	names []string   // service.name of each request
	spans []*tracepb.Span
}

func (c *collector) Export(_ context.Context, r *collectorpb.ExportTraceServiceRequest) (*collectorpb.ExportTraceServiceResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, from := range r.ResourceSpans {
		for _, a := range from.Resource.Attributes {
			if a.Key == "service.name" || a.Key == "service.instance.id" {
				c.names = append(c.names, a.Value.GetStringValue())
			}
		}
		for _, s := range from.ScopeSpans {
			c.spans = append(c.spans, s.Spans...)
		}
	}
	return &collectorpb.ExportTraceServiceResponse{}, nil
}

// steps returns the names of the steps of a call, sorted, and whether the call belongs to a trace.
func (c *collector) steps(call string, trace []byte) (steps []string, found bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.spans {
		if s.Name != call || trace != nil && !slices.Equal(s.TraceId, trace) {
			continue
		}
		found = true
		for _, child := range c.spans {
			if slices.Equal(child.ParentSpanId, s.SpanId) && child.StartTimeUnixNano <= child.EndTimeUnixNano {
				steps = append(steps, child.Name)
			}
		}
	}
	slices.Sort(steps)
	return steps, found
}

func startCollector(t *testing.T) (c *collector, address string) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c = &collector{}
	s := grpc.NewServer()
	collectorpb.RegisterTraceServiceServer(s, c)
	served := make(chan error, 1)
	go func() { served <- s.Serve(ln) }()
	t.Cleanup(func() {
		s.Stop()
		<-served
	})
	return c, ln.Addr().String()
}

// traced runs a server that exports traces, calls do, and returns the collector after the server has ended.
func traced(t *testing.T, rate string, do func(ctx context.Context, c *client.Client, url string)) *collector {
	traces, address := startCollector(t)
	args, url := serverFlags(t)
	args = append(args, "--enable-distributed-tracing", "--distributed-tracing-address="+address, "--distributed-tracing-sampling-rate="+rate,
		"--distributed-tracing-service-name=store", "--distributed-tracing-instance-id=m7")
	out, done, stop := background(t, args...)
	defer stop()
	out.wait(t, `"msg":"ready to serve client requests"`, 1, done)
	c, err := client.New([]string{url})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	do(ctx, c, url)
	stop()
	return traces
}

func TestTracing(t *testing.T) {
	traces := traced(t, "1000000", func(ctx context.Context, c *client.Client, _ string) {
		if _, err := c.Put(ctx, "k", "v"); err != nil {
			t.Error(err)
		}
		if _, err := c.Get(ctx, "k"); err != nil {
			t.Error(err)
		}
	})
	for call, want := range map[string][]string{
		"etcdserverpb.KV/Put":   {"apply", "replicate"},
		"etcdserverpb.KV/Range": {"linearize", "read"},
	} {
		if got, found := traces.steps(call, nil); !found || !slices.Equal(got, want) {
			t.Errorf("%s has steps %q, want %q", call, got, want)
		}
	}
	if !slices.Contains(traces.names, "store") || !slices.Contains(traces.names, "m7") {
		t.Errorf("got names %q", traces.names)
	}
}

// Without a rate, only calls of sampled traces are exported, as parts of these.
func TestTracingOfClients(t *testing.T) {
	id := []byte{0x4b, 0xf9, 0x2f, 0x35, 0x77, 0xb3, 0x4d, 0xa6, 0xa3, 0xce, 0x92, 0x9d, 0x0e, 0x0e, 0x47, 0x36}
	traces := traced(t, "0", func(ctx context.Context, c *client.Client, _ string) {
		if _, err := c.Put(ctx, "k", "v"); err != nil {
			t.Error(err)
		}
		ctx = metadata.AppendToOutgoingContext(ctx, "traceparent", "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01")
		if _, err := c.Get(ctx, "k"); err != nil {
			t.Error(err)
		}
	})
	if _, found := traces.steps("etcdserverpb.KV/Put", nil); found {
		t.Error("a call without a trace was exported")
	}
	if _, found := traces.steps("etcdserverpb.KV/Range", id); !found {
		t.Error("the call of the client's trace is missing")
	}
}

// A call over HTTP belongs to the trace of its client, too.
func TestTracingOverHTTP(t *testing.T) {
	requests := []struct{ method, path, body, call string }{
		{http.MethodPost, "/v3/kv/put", `{"key": "aw=="}`, "etcdserverpb.KV/Put"},
		{http.MethodGet, "/v1/kv/k", "", "etcdserverpb.KV/Range"},
		{http.MethodPost, "/v3/lease/keepalive", `{"ID": "7"}`, "etcdserverpb.Lease/LeaseKeepAlive"},
	}
	traces := traced(t, "0", func(ctx context.Context, _ *client.Client, url string) {
		for i, r := range requests {
			req, err := http.NewRequestWithContext(ctx, r.method, url+r.path, strings.NewReader(r.body))
			if err != nil {
				t.Fatal(err)
			}
			req.Header.Set("traceparent", fmt.Sprintf("00-%032x-00f067aa0ba902b7-01", i+1))
			resp, err := http.DefaultClient.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			if text, err := io.ReadAll(resp.Body); err != nil || resp.StatusCode != http.StatusOK {
				t.Errorf("%s: %s %s, %v", r.path, resp.Status, text, err)
			}
			_ = resp.Body.Close()
		}
		http.DefaultClient.CloseIdleConnections()
	})
	for i, r := range requests {
		if _, found := traces.steps(r.call, append(make([]byte, 15), byte(i+1))); !found {
			t.Errorf("the call of %s is missing in the client's trace", r.path)
		}
	}
}
