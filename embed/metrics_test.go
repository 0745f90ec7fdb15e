package embed

import (
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/internal/test/must"
)

// registerOwnServer registers the usual metrics of a program's gRPC server, and returns their names.
func registerOwnServer(t *testing.T, to prometheus.Registerer) (names []string) {
	for _, name := range []string{
		"started_total", "handled_total", "msg_received_total", "msg_sent_total", "handling_seconds",
	} {
		names = append(names, "grpc_server_"+name)
		own := prometheus.NewCounter(prometheus.CounterOpts{Name: "grpc_server_" + name, Help: "Of the program."})
		must.OK(t, to.Register(own))
	}
	return names
}

// With a prefix, the member and the program's gRPC server share a registry, whichever comes first.
func TestSharedRegistry(t *testing.T) {
	t.Parallel()
	for _, programFirst := range []bool{true, false} {
		registry, cfg := prometheus.NewRegistry(), NewTestConfig(t.TempDir())
		cfg.Registerer, cfg.Metrics, cfg.ListenClientURLs = registry, "extensive", []string{"http://127.0.0.1:0"}
		var names []string
		if programFirst {
			names = registerOwnServer(t, registry)
			_, err := Start(testContext(t), cfg)
			if err == nil || !strings.Contains(err.Error(), "set Config.GRPCMetricsPrefix") ||
				strings.Contains(err.Error(), "\n") {
				t.Fatalf("without a prefix: got %v, want one line with the way out", err)
			}
		}
		cfg.GRPCMetricsPrefix = "coordd_"
		n := ready(t, start(t, cfg))
		if !programFirst {
			names = registerOwnServer(t, registry)
		}
		must.Get(services.NewKVClient(embedDial(t, n)).Put(testContext(t), &rpcpb.PutRequest{Key: []byte("k")}))(t)
		want := []string{
			"\netcd_server_has_leader 1\n",
			`coordd_grpc_server_started_total{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} 1`,
		}
		for _, name := range names {
			want = append(want, "\n"+name+" 0\n", "# TYPE coordd_"+name+" ")
		}
		_, page := get(t, n.ClientURLs()[0]+"/metrics")
		for _, text := range want {
			if !strings.Contains(page, text) {
				t.Errorf("/metrics lacks %q", text)
			}
		}
		must.OK(t, n.Close())
		if left := must.Get(registry.Gather())(t); len(left) != len(names) {
			t.Errorf("after Close, the registry has %v", left)
		}
	}
}

func TestInvalidMetricsPrefix(t *testing.T) {
	for _, prefix := range []string{"my-store_", "1_", "a b", "a\n"} {
		cfg := NewTestConfig(t.TempDir())
		cfg.GRPCMetricsPrefix = prefix
		if err := cfg.Validate(); err == nil || !strings.Contains(err.Error(), "Config.GRPCMetricsPrefix") {
			t.Errorf("%q: got %v", prefix, err)
		}
	}
}
