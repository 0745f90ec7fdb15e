package monitoring

import (
	"net/http"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// TestValues checks the values of metrics after a few requests to a cluster of one member.
func TestValues(t *testing.T) {
	t.Parallel()
	cl := cluster.New(t, 1, "--quota-backend-bytes", "100000000")
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	m, c := cl.Members[0], cl.Etcd(t)
	for _, k := range []string{"a", "b", "b"} {
		must.Get(c.Put(limited(t), k, "value"))(t)
	}
	must.Get(c.Get(limited(t), "a"))(t)
	must.Get(http.Get(m.ClientURL + "/health"))(t).Body.Close()
	lease := must.Get(c.Grant(limited(t), 600))(t)
	must.Get(c.Revoke(limited(t), lease.ID))(t)
	families := m.Metrics(t)
	for _, want := range []struct {
		name, labels string
		value        float64
	}{
		{"etcd_debugging_mvcc_keys_total", "", 2},
		{"etcd_debugging_mvcc_total_put_size_in_bytes", "", 18},
		{"etcd_mvcc_put_total", "", 3},
		{"etcd_mvcc_range_total", "", 2}, // including the read of /health
		{"etcd_debugging_mvcc_current_revision", "", 4},
		{"etcd_debugging_lease_granted_total", "", 1},
		{"etcd_debugging_lease_revoked_total", "", 1},
		{"etcd_debugging_lease_ttl_total", "", 1},
		{"etcd_server_health_success", "", 1},
		{"etcd_server_health_failures", "", 0},
		{"etcd_server_has_leader", "", 1},
		{"etcd_server_is_leader", "", 1},
		{"etcd_server_quota_backend_bytes", "", 1e8},
		{"etcd_cluster_version", "cluster_version=3.7", 1},
		{"etcd_server_feature_enabled", "name=FastLeaseKeepAlive stage=BETA", 1},
		{"etcd_server_feature_enabled", "name=PriorityRequest stage=ALPHA", 0},
		{"etcd_server_range_duration_seconds", "success=true", 2},
		{"grpc_server_handled_total", "grpc_code=OK grpc_method=Put grpc_service=etcdserverpb.KV grpc_type=unary", 3},
	} {
		if got, ok := value(families[want.name], want.labels); !ok || got != want.value {
			t.Errorf("%s{%s} is %v, want %v", want.name, want.labels, got, want.value)
		}
	}
}
