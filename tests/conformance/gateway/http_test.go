package gateway

import (
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/conformance/target"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const healthy = `{"health":"true","reason":""}`

// A healthy member reports that at /health, whatever the options; other methods than GET are
// refused.
func TestHealth(t *testing.T) {
	m := one(t)
	for _, path := range []string{"/health", "/health?serializable=true", "/health?exclude=NOSPACE"} {
		r := m.Do("GET", path, "")
		if r.Code != 200 || r.Body != healthy {
			t.Errorf("%s: %+v", path, r)
		}
	}
	r := m.Do("POST", "/health", "")
	if r.Code != 405 || r.Header.Get("Allow") != http.MethodGet {
		t.Errorf("POST: %+v", r)
	}
}

func alarm(t testing.TB, m *target.Member, what pb.AlarmType, action pb.AlarmRequest_AlarmAction) {
	t.Helper()
	a := m.API()
	st, err := a.Status(target.Ctx(t, 5*time.Second), &pb.StatusRequest{})
	target.Must(t, err)
	id := st.Header.MemberId
	if what == pb.AlarmType_NOSPACE && !target.IsEtcd() {
		id++ // a member of coordd that has space clears its own alarm at any moment
	}
	_, err = a.Alarm(target.Ctx(t, 5*time.Second), &pb.AlarmRequest{Action: action, MemberID: id, Alarm: what})
	target.Must(t, err)
}

// An alarm makes /health a 503 with the reason, unless that alarm is excluded; clearing it brings
// 200 back.
func TestHealthWithAlarm(t *testing.T) {
	m := one(t)
	for kind, reason := range map[pb.AlarmType]string{pb.AlarmType_NOSPACE: "ALARM NOSPACE", pb.AlarmType_CORRUPT: "ALARM CORRUPT"} {
		alarm(t, m, kind, pb.AlarmRequest_ACTIVATE)
		r := m.Do("GET", "/health", "")
		if r.Code != 503 || strings.TrimSpace(r.Body) != `{"health":"false","reason":"`+reason+`"}` {
			t.Errorf("%v: %+v", kind, r)
		}
		if r := m.Do("GET", "/health?exclude="+kind.String(), ""); r.Code != 200 || r.Body != healthy {
			t.Errorf("%v excluded: %+v", kind, r)
		}
		alarm(t, m, kind, pb.AlarmRequest_DEACTIVATE)
		if r := m.Do("GET", "/health", ""); r.Code != 200 {
			t.Errorf("%v cleared: %+v", kind, r)
		}
	}
}

// checks returns the sorted lines of a verbose answer.
func checks(body string) []string {
	l := strings.Split(strings.TrimSpace(body), "\n")
	slices.Sort(l)
	return l
}

// /livez and /readyz answer ok, list their checks when verbose, and offer each check by itself.
func TestLivezReadyz(t *testing.T) {
	m := one(t)
	for path, names := range map[string][]string{
		"/livez":  {"serializable_read"},
		"/readyz": {"data_corruption", "linearizable_read", "non_learner", "serializable_read"},
	} {
		r := m.Do("GET", path, "")
		if r.Code != 200 || r.Body != "ok\n" || !strings.HasPrefix(r.Header.Get("Content-Type"), "text/plain") || r.Header.Get("X-Content-Type-Options") != "nosniff" {
			t.Errorf("%s: %+v", path, r)
		}
		want := []string{"ok"}
		for _, n := range names {
			want = append(want, "[+]"+n+" ok")
			if r := m.Do("GET", path+"/"+n, ""); r.Code != 200 || r.Body != "ok\n" {
				t.Errorf("%s/%s: %+v", path, n, r)
			}
		}
		slices.Sort(want)
		if r := m.Do("GET", path+"?verbose", ""); r.Code != 200 || !slices.Equal(checks(r.Body), want) {
			t.Errorf("%s?verbose: %+v, want %q", path, r, want)
		}
	}
	if r := m.Do("GET", "/readyz?verbose&exclude=non_learner", ""); r.Code != 200 || strings.Contains(r.Body, "non_learner") {
		t.Errorf("excluded: %+v", r)
	}
	if r := m.Do("GET", "/readyz/nothing", ""); r.Code != 404 {
		t.Errorf("unknown check: %+v", r)
	}
}

// A corruption alarm makes a member not ready, but alive.
func TestReadyzWithCorruptAlarm(t *testing.T) {
	m := one(t)
	alarm(t, m, pb.AlarmType_CORRUPT, pb.AlarmRequest_ACTIVATE)
	r := m.Do("GET", "/readyz", "")
	if r.Code != 503 || !strings.Contains(r.Body, "[-]data_corruption failed: alarm activated: CORRUPT") || !strings.Contains(r.Body, "[+]linearizable_read ok") {
		t.Errorf("readyz: %+v", r)
	}
	if r := m.Do("GET", "/livez", ""); r.Code != 200 {
		t.Errorf("livez: %+v", r)
	}
	if r := m.Do("GET", "/readyz?exclude=data_corruption", ""); r.Code != 200 {
		t.Errorf("excluded: %+v", r)
	}
}

// A member without a leader is alive but neither ready nor healthy, and says which read fails.
func TestHealthWithoutLeader(t *testing.T) {
	c := target.Three(t, "--election-timeout", "500")
	m := c.Members[0]
	c.Members[1].Kill()
	c.Members[2].Kill()
	target.Until(t, 15*time.Second, "the member notices that it has no leader", func() bool {
		v, there := metrics(t, m)["etcd_server_has_leader"]
		return there && v == 0
	})
	if r := m.Do("GET", "/health", ""); r.Code != 503 || strings.TrimSpace(r.Body) != `{"health":"false","reason":"RAFT NO LEADER"}` {
		t.Errorf("health: %+v", r)
	}
	if r := m.Do("GET", "/health?serializable=true", ""); r.Code != 200 || r.Body != healthy {
		t.Errorf("serializable health: %+v", r)
	}
	if r := m.Do("GET", "/livez?verbose", ""); r.Code != 200 || !strings.Contains(r.Body, "[+]serializable_read ok") {
		t.Errorf("livez: %+v", r)
	}
	if r := m.Do("GET", "/readyz", ""); r.Code != 503 || !strings.Contains(r.Body, "[-]linearizable_read failed: ") || !strings.Contains(r.Body, "[+]serializable_read ok") {
		t.Errorf("readyz: %+v", r)
	}
}

// /version names the versions of server, cluster and storage, as the Status call does.
func TestVersion(t *testing.T) {
	m := one(t)
	st, err := m.API().Status(target.Ctx(t, 5*time.Second), &pb.StatusRequest{})
	target.Must(t, err)
	var v map[string]string
	r := m.Do("GET", "/version", "")
	target.Must(t, json.Unmarshal([]byte(r.Body), &v))
	if r.Code != 200 || v["etcdserver"] != st.Version || !regexp.MustCompile(`^3\.\d+\.\d+`).MatchString(v["etcdserver"]) {
		t.Errorf("%+v with status version %s", r, st.Version)
	}
	target.Until(t, 15*time.Second, "the cluster's version", func() bool {
		v = map[string]string{}
		json.Unmarshal([]byte(m.Do("GET", "/version", "").Body), &v)
		return regexp.MustCompile(`^3\.\d+\.0$`).MatchString(v["etcdcluster"]) && v["storage"] != ""
	})
	if r := m.Do("POST", "/version", ""); r.Code != 405 {
		t.Errorf("POST: %+v", r)
	}
}

// The metrics that dashboards and alerts are built on are there, and those that count do count.
func TestMetrics(t *testing.T) {
	c := target.Three(t)
	m := c.Leader()
	a := m.API()
	before := metrics(t, m)
	for range 3 {
		_, err := a.Put(target.Ctx(t, 5*time.Second), &pb.PutRequest{Key: []byte("k"), Value: []byte("v")})
		target.Must(t, err)
	}
	_, err := a.Range(target.Ctx(t, 5*time.Second), &pb.RangeRequest{Key: []byte("k")})
	target.Must(t, err)
	m.Do("GET", "/health", "")
	m.Do("GET", "/readyz", "")
	after := metrics(t, m)
	for _, name := range []string{
		"etcd_cluster_version", "etcd_debugging_lease_granted_total", "etcd_debugging_mvcc_compact_revision", "etcd_debugging_mvcc_current_revision",
		"etcd_debugging_mvcc_keys_total", "etcd_debugging_mvcc_pending_events_total", "etcd_debugging_mvcc_slow_watcher_total",
		"etcd_debugging_mvcc_watch_stream_total", "etcd_debugging_mvcc_watcher_total", "etcd_disk_backend_commit_duration_seconds_bucket",
		"etcd_disk_backend_defrag_duration_seconds_count", "etcd_disk_backend_snapshot_duration_seconds_count", "etcd_disk_wal_fsync_duration_seconds_bucket",
		"etcd_disk_wal_write_bytes_total", "etcd_mvcc_db_total_size_in_bytes", "etcd_mvcc_db_total_size_in_use_in_bytes", "etcd_mvcc_delete_total",
		"etcd_mvcc_put_total", "etcd_mvcc_range_total", "etcd_mvcc_txn_total", "etcd_network_active_peers", "etcd_network_client_grpc_received_bytes_total",
		"etcd_network_client_grpc_sent_bytes_total", "etcd_network_known_peers", "etcd_network_peer_received_bytes_total",
		"etcd_network_peer_sent_bytes_total", "etcd_server_apply_duration_seconds_bucket", "etcd_server_client_requests_total", "etcd_server_feature_enabled",
		"etcd_server_go_version", "etcd_server_has_leader", "etcd_server_health_failures", "etcd_server_health_success", "etcd_server_healthcheck",
		"etcd_server_healthchecks_total", "etcd_server_heartbeat_send_failures_total", "etcd_server_id", "etcd_server_is_leader", "etcd_server_is_learner",
		"etcd_server_leader_changes_seen_total", "etcd_server_learner_promote_successes", "etcd_server_proposals_applied_total", "etcd_server_proposals_committed_total",
		"etcd_server_proposals_failed_total", "etcd_server_proposals_pending", "etcd_server_quota_backend_bytes", "etcd_server_range_duration_seconds_bucket",
		"etcd_server_read_indexes_failed_total", "etcd_server_slow_apply_total", "etcd_server_slow_read_indexes_total", "etcd_server_snapshot_apply_in_progress_total",
		"etcd_server_version", "grpc_server_handled_total", "grpc_server_msg_received_total", "grpc_server_msg_sent_total", "grpc_server_started_total",
		"os_fd_limit", "os_fd_used", "process_open_fds", "process_resident_memory_bytes", "process_start_time_seconds", "process_cpu_seconds_total", "process_max_fds",
	} {
		if !after.has(name) {
			t.Errorf("no metric %s", name)
		}
	}
	for series, want := range map[string]float64{
		"etcd_server_has_leader": 1, "etcd_server_is_leader": 1, "etcd_server_is_learner": 0, "etcd_server_quota_backend_bytes": 2147483648,
		"etcd_debugging_mvcc_keys_total": 1, "etcd_debugging_mvcc_current_revision": 4,
	} {
		if v, there := after[series]; !there || v != want {
			t.Errorf("%s = %v (%v), want %v", series, v, there, want)
		}
	}
	for series, least := range map[string]float64{
		"etcd_mvcc_put_total": 3, "etcd_mvcc_range_total": 1, "etcd_server_proposals_committed_total": 3, "etcd_server_proposals_applied_total": 3,
		"etcd_server_health_success": 1, "etcd_disk_wal_fsync_duration_seconds_count": 1,
		`grpc_server_handled_total{grpc_code="OK",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}`: 3,
	} {
		if d := after[series] - before[series]; d < least {
			t.Errorf("%s grew by %v, want at least %v", series, d, least)
		}
	}
	st, err := a.Status(target.Ctx(t, 5*time.Second), &pb.StatusRequest{})
	target.Must(t, err)
	for _, series := range []string{
		fmt.Sprintf("etcd_server_id{server_id=%q}", fmt.Sprintf("%x", st.Header.MemberId)),
		fmt.Sprintf("etcd_server_version{server_version=%q}", st.Version),
	} {
		if after[series] != 1 {
			t.Errorf("%s = %v, want 1", series, after[series])
		}
	}
	f := metrics(t, c.Follower())
	if f["etcd_server_is_leader"] != 0 || f["etcd_server_has_leader"] != 1 {
		t.Errorf("follower: is_leader %v has_leader %v", f["etcd_server_is_leader"], f["etcd_server_has_leader"])
	}
}

type samples map[string]float64

func (s samples) has(name string) bool {
	for k := range s {
		if k == name || strings.HasPrefix(k, name+"{") {
			return true
		}
	}
	return false
}

func metrics(t testing.TB, m *target.Member) samples {
	t.Helper()
	r := m.Do("GET", "/metrics", "")
	if r.Code != 200 || !strings.HasPrefix(r.Header.Get("Content-Type"), "text/plain") {
		t.Fatalf("metrics: %d %s", r.Code, r.Header.Get("Content-Type"))
	}
	s := samples{}
	for line := range strings.Lines(r.Body) {
		line = strings.TrimSpace(line)
		if i := strings.LastIndexByte(line, ' '); i > 0 && line[0] != '#' {
			var v float64
			fmt.Sscan(line[i+1:], &v)
			s[line[:i]] = v
		}
	}
	return s
}

// Latency histograms per gRPC method appear only with extensive metrics.
func TestExtensiveMetrics(t *testing.T) {
	if s := metrics(t, one(t)); s.has("grpc_server_handling_seconds_bucket") {
		t.Error("histograms without the option")
	}
	m := one(t, "--metrics", "extensive")
	_, err := m.API().Range(target.Ctx(t, 5*time.Second), &pb.RangeRequest{Key: []byte("k")})
	target.Must(t, err)
	if s := metrics(t, m); !s.has("grpc_server_handling_seconds_bucket") {
		t.Error("no histograms with the option")
	}
}

// A separate listener for metrics serves health and metrics, and no API.
func TestMetricsListener(t *testing.T) {
	url := target.URL(t)
	m := one(t, "--listen-metrics-urls", url)
	for _, path := range []string{"/metrics", "/health", "/livez", "/readyz"} {
		if r, err := target.Request(nil, "GET", url+path, ""); err != nil || r.Code != 200 {
			t.Errorf("%s: %v %v", path, r, err)
		}
		if r := m.Do("GET", path, ""); r.Code != 200 {
			t.Errorf("%s on the client port: %v", path, r)
		}
	}
	if r, err := target.Request(nil, "POST", url+"/v3/kv/range", `{"key":"aw=="}`); err != nil || r.Code != 404 {
		t.Errorf("API: %v %v", r, err)
	}
}

// With a listener for HTTP of its own, the client port speaks gRPC alone and the other HTTP alone.
func TestSeparateHTTPListener(t *testing.T) {
	url := target.URL(t)
	m := one(t, "--listen-client-http-urls", url)
	_, err := m.API().Put(target.Ctx(t, 5*time.Second), &pb.PutRequest{Key: []byte("k"), Value: []byte("v")})
	target.Must(t, err)
	r, err := target.Request(nil, "POST", url+"/v3/kv/range", `{"key":"aw=="}`)
	if err != nil || r.Code != 200 || !strings.Contains(r.Body, `"dg=="`) {
		t.Errorf("gateway: %v %v", r, err)
	}
	if r, err := target.Request(nil, "GET", url+"/health", ""); err != nil || r.Code != 200 {
		t.Errorf("health: %v %v", r, err)
	}
	if r, err := target.Request(nil, "GET", m.ClientURL+"/health", ""); err == nil && r.Code == 200 {
		t.Errorf("HTTP on the gRPC port: %v", r)
	}
}

// Profiling is served only when it is switched on.
func TestProfiling(t *testing.T) {
	if r := one(t).Do("GET", "/debug/pprof/", ""); r.Code != 404 {
		t.Errorf("off: %d", r.Code)
	}
	if r := one(t, "--enable-pprof").Do("GET", "/debug/pprof/", ""); r.Code != 200 {
		t.Errorf("on: %d", r.Code)
	}
}
