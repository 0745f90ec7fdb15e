// Package gateway tests the JSON gateway and the HTTP
// endpoints for health, version and metrics.
package gateway

import (
	"bufio"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/conformance/target"
)

func TestMain(m *testing.M) { target.Main(m) }

type object = map[string]any

func b64(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }

func one(t testing.TB, flags ...string) *target.Member {
	t.Helper()
	return target.Single(t, flags...)
}

// ok posts and returns the decoded answer of a call that must succeed.
func ok(t testing.TB, m *target.Member, path, body string) object {
	t.Helper()
	code, v := m.Post(path, body)
	if code != 200 {
		t.Fatalf("POST %s %s: %d %v", path, body, code, v)
	}
	return v
}

// fails posts a call that must fail with the HTTP code, gRPC code and message.
func fails(t testing.TB, m *target.Member, path, body string, httpCode, grpcCode int, message string) {
	t.Helper()
	code, v := m.Post(path, body)
	if code != httpCode || v["code"] != float64(grpcCode) || v["message"] != message {
		t.Errorf("POST %s %s: %d %v, want %d with code %d %q", path, body, code, v, httpCode, grpcCode, message)
	}
}

// lockNotFound returns the status for a missing leader or lease in a lock or an election.
func lockNotFound() int {
	if target.IsEtcd() {
		return 500
	}
	return 404
}

// at walks into a decoded answer: names and list positions.
func at(v any, path ...any) any {
	for _, p := range path {
		switch p := p.(type) {
		case string:
			o, _ := v.(object)
			v = o[p]
		case int:
			l, _ := v.([]any)
			if p >= len(l) {
				return nil
			}
			v = l[p]
		}
	}
	return v
}

// Every unary call of the API has its path, takes POST and answers a header where the call has one.
func TestEveryUnaryPath(t *testing.T) {
	m := one(t)
	me := ok(t, m, "/v3/maintenance/status", `{}`)
	id := at(me, "header", "member_id").(string)
	dead := target.URL(t)
	for _, x := range []struct {
		path, body string
		code       int
	}{
		{"/v3/kv/put", `{"key":"aw==","value":"dg=="}`, 200},
		{"/v3/kv/range", `{"key":"aw=="}`, 200},
		{"/v3/kv/txn", `{"success":[{"request_range":{"key":"aw=="}}]}`, 200},
		{"/v3/kv/deleterange", `{"key":"aw=="}`, 200},
		{"/v3/kv/compaction", `{"revision":"2"}`, 200},
		{"/v3/lease/grant", `{"TTL":"60","ID":"77"}`, 200},
		{"/v3/lease/timetolive", `{"ID":"77"}`, 200},
		{"/v3/kv/lease/timetolive", `{"ID":"77"}`, 200},
		{"/v3/lease/leases", `{}`, 200},
		{"/v3/kv/lease/leases", `{}`, 200},
		{"/v3/lease/revoke", `{"ID":"77"}`, 200},
		{"/v3/kv/lease/revoke", `{"ID":"77"}`, 404},
		{"/v3/cluster/member/list", `{}`, 200},
		{"/v3/cluster/member/update", `{"ID":"` + id + `","peerURLs":["` + m.PeerURL + `"]}`, 200},
		{"/v3/cluster/member/promote", `{"ID":"12"}`, 404},
		{"/v3/cluster/member/remove", `{"ID":"12"}`, 404},
		{"/v3/cluster/member/add", `{"peerURLs":["` + dead + `"],"isLearner":true}`, 200},
		{"/v3/maintenance/alarm", `{}`, 200},
		{"/v3/maintenance/status", `{}`, 200},
		{"/v3/maintenance/defragment", `{}`, 200},
		{"/v3/maintenance/hash", `{}`, 200},
		{"/v3/maintenance/hashkv", `{}`, 200},
		{"/v3/maintenance/transfer-leadership", `{"targetID":"` + id + `"}`, 200},
		{"/v3/maintenance/downgrade", `{"action":"CANCEL"}`, 200},
		{"/v3/auth/status", `{}`, 200},
		{"/v3/auth/role/add", `{"name":"r"}`, 200},
		{"/v3/auth/role/get", `{"role":"r"}`, 200},
		{"/v3/auth/role/list", `{}`, 200},
		{"/v3/auth/role/grant", `{"name":"r","perm":{"key":"aw==","permType":"READ"}}`, 200},
		{"/v3/auth/role/revoke", `{"role":"r","key":"aw=="}`, 200},
		{"/v3/auth/user/add", `{"name":"u","password":"p"}`, 200},
		{"/v3/auth/user/get", `{"name":"u"}`, 200},
		{"/v3/auth/user/list", `{}`, 200},
		{"/v3/auth/user/changepw", `{"name":"u","password":"q"}`, 200},
		{"/v3/auth/user/grant", `{"user":"u","role":"r"}`, 200},
		{"/v3/auth/user/revoke", `{"name":"u","role":"r"}`, 200},
		{"/v3/auth/role/delete", `{"role":"r"}`, 200},
		{"/v3/auth/user/delete", `{"name":"u"}`, 200},
		{"/v3/auth/authenticate", `{"name":"u","password":"q"}`, 400},
		{"/v3/auth/enable", `{}`, 400},
		{"/v3/auth/disable", `{}`, 200},
		{"/v3/lock/lock", `{"name":"bA=="}`, 200},
		{"/v3/lock/unlock", `{"key":"bA=="}`, 200},
		{"/v3/election/campaign", `{"name":"ZQ==","value":"dg=="}`, 200},
		{"/v3/election/leader", `{"name":"ZQ=="}`, 200},
	} {
		code, v := m.Post(x.path, x.body)
		if code != x.code {
			t.Errorf("POST %s %s: %d %v, want %d", x.path, x.body, code, v, x.code)
		}
		bare := strings.HasSuffix(x.path, "defragment") || strings.HasSuffix(x.path, "transfer-leadership")
		if code == 200 && !bare && at(v, "header", "cluster_id") == nil {
			t.Errorf("POST %s: no header in %v", x.path, v)
		}
	}
}

// Bytes are base64, 64-bit numbers are strings and zero values are left out; field names are those
// of the protocol.
func TestJSONShape(t *testing.T) {
	m := one(t)
	p := ok(t, m, "/v3/kv/put", `{"key":"`+b64("k\x00\xff")+`","value":"`+b64("\x01")+`"}`)
	if r, _ := at(p, "header", "revision").(string); r != "2" {
		t.Errorf("revision is not the string 2: %v", p)
	}
	for _, f := range []string{"cluster_id", "member_id", "raft_term"} {
		if s, _ := at(p, "header", f).(string); s == "" {
			t.Errorf("header field %s is not a string: %v", f, p)
		}
	}
	r := ok(t, m, "/v3/kv/range", `{"key":"`+b64("k\x00\xff")+`"}`)
	want := object{"key": b64("k\x00\xff"), "create_revision": "2", "mod_revision": "2", "version": "1", "value": b64("\x01")}
	if r["count"] != "1" || fmt.Sprint(at(r, "kvs", 0)) != fmt.Sprint(want) {
		t.Errorf("range: %v, want kv %v", r, want)
	}
	r = ok(t, m, "/v3/kv/range", `{"key":"`+b64("none")+`"}`)
	if len(r) != 1 {
		t.Errorf("an empty answer has more than its header: %v", r)
	}
	d := ok(t, m, "/v3/kv/deleterange", `{"key":"`+b64("k\x00\xff")+`","prev_kv":true}`)
	if d["deleted"] != "1" || at(d, "prev_kvs", 0, "value") != b64("\x01") {
		t.Errorf("delete: %v", d)
	}
	l := ok(t, m, "/v3/lease/grant", `{"TTL":100,"ID":5}`)
	if l["ID"] != "5" || l["TTL"] != "100" {
		t.Errorf("grant: %v", l)
	}
	l = ok(t, m, "/v3/lease/timetolive", `{"ID":"5","keys":true}`)
	if l["grantedTTL"] != "100" {
		t.Errorf("time to live: %v", l)
	}
	l = ok(t, m, "/v3/lease/timetolive", `{"ID":"6"}`)
	if l["TTL"] != "-1" {
		t.Errorf("time to live of no lease: %v", l)
	}
	h := ok(t, m, "/v3/maintenance/hashkv", `{}`)
	if _, number := h["hash"].(float64); !number {
		t.Errorf("a 32-bit number is not a JSON number: %v", h)
	}
	s := ok(t, m, "/v3/maintenance/status", `{}`)
	for _, f := range []string{"version", "dbSize", "leader", "raftIndex", "raftTerm", "raftAppliedIndex", "dbSizeInUse", "dbSizeQuota"} {
		if v, _ := s[f].(string); v == "" {
			t.Errorf("status field %s: %v", f, s[f])
		}
	}
	ml := ok(t, m, "/v3/cluster/member/list", `{}`)
	if at(ml, "members", 0, "name") != m.Name || at(ml, "members", 0, "peerURLs", 0) != m.PeerURL || at(ml, "members", 0, "clientURLs", 0) != m.ClientURL {
		t.Errorf("members: %v", ml)
	}
}

// Input may be numbers or strings, protocol or lowerCamel names, names or numbers of enums,
// standard or URL-safe base64.
func TestLenientInput(t *testing.T) {
	m := one(t)
	ok(t, m, "/v3/kv/put", `{"key":"`+base64.URLEncoding.EncodeToString([]byte("\xfb\xff\xfe"))+`","value":"YQ=="}`)
	for _, body := range []string{
		`{"key":"AA==","range_end":"AA==","sort_order":"DESCEND","limit":"5","max_mod_revision":"100"}`,
		`{"key":"AA==","rangeEnd":"AA==","sortOrder":2,"limit":5,"maxModRevision":100}`,
	} {
		r := ok(t, m, "/v3/kv/range", body)
		if at(r, "kvs", 0, "key") != b64("\xfb\xff\xfe") {
			t.Errorf("%s: %v", body, r)
		}
	}
	ok(t, m, "/v3/kv/range", `{"key":"AA==","something_else":{"x":[1]}}`)
	if r := m.Do("POST", "/v3/kv/range", `{"key":"YQ=="}`, "Content-Type", "text/plain"); r.Code != 200 {
		t.Errorf("another content type: %+v", r)
	}
	if r := m.Do("POST", "/v3/kv/range", `{"key":"YQ=="}`); !strings.HasPrefix(r.Header.Get("Content-Type"), "application/json") {
		t.Errorf("content type of the answer %q", r.Header.Get("Content-Type"))
	}
}

// Transactions in JSON: compares by name, both branches, nested ones, and a result without
// `succeeded` when false.
func TestTxnJSON(t *testing.T) {
	m := one(t)
	k, n := b64("k"), b64("n")
	txn := `{"compare":[{"target":"VERSION","key":"` + k + `","version":"0"},{"target":"CREATE","key":"` + k + `","result":"LESS","create_revision":"5"}],
	 "success":[{"request_put":{"key":"` + k + `","value":"MQ=="}},{"requestTxn":{"success":[{"requestPut":{"key":"` + n + `","value":"Mg=="}}]}}],
	 "failure":[{"request_range":{"key":"` + k + `"}},{"request_delete_range":{"key":"` + n + `"}}]}`
	r := ok(t, m, "/v3/kv/txn", txn)
	if r["succeeded"] != true || at(r, "responses", 0, "response_put", "header", "revision") != "2" || at(r, "responses", 1, "response_txn", "succeeded") != true {
		t.Errorf("first: %v", r)
	}
	r = ok(t, m, "/v3/kv/txn", txn)
	if _, there := r["succeeded"]; there || at(r, "responses", 0, "response_range", "kvs", 0, "value") != "MQ==" || at(r, "responses", 1, "response_delete_range", "deleted") != "1" {
		t.Errorf("second: %v", r)
	}
	r = ok(t, m, "/v3/kv/txn", `{"compare":[{"target":"VALUE","key":"`+k+`","result":"EQUAL","value":"MQ=="},{"target":"MOD","key":"`+k+`","mod_revision":"2"},{"target":"LEASE","key":"`+k+`","lease":"0"}],"success":[{"request_range":{"key":"`+k+`"}}]}`)
	if r["succeeded"] != true {
		t.Errorf("value, mod and lease compares: %v", r)
	}
}

// Errors are JSON with the gRPC code and message, under the HTTP status that goes with the code.
func TestErrors(t *testing.T) {
	m := one(t)
	for range 3 {
		ok(t, m, "/v3/kv/put", `{"key":"aw==","value":"dg=="}`)
	}
	ok(t, m, "/v3/kv/compaction", `{"revision":"4"}`)
	ok(t, m, "/v3/lease/grant", `{"ID":"9","TTL":"60"}`)
	fails(t, m, "/v3/kv/range", `{}`, 400, 3, "etcdserver: key is not provided")
	fails(t, m, "/v3/kv/range", `{"key":"aw==","revision":"2"}`, 400, 11, "etcdserver: mvcc: required revision has been compacted")
	fails(t, m, "/v3/kv/range", `{"key":"aw==","revision":"99"}`, 400, 11, "etcdserver: mvcc: required revision is a future revision")
	fails(t, m, "/v3/kv/put", `{"key":"eA==","ignore_value":true}`, 400, 3, "etcdserver: key not found")
	fails(t, m, "/v3/kv/put", `{"key":"aw==","lease":"123"}`, 404, 5, "etcdserver: requested lease not found")
	fails(t, m, "/v3/lease/grant", `{"ID":"9","TTL":"60"}`, 400, 9, "etcdserver: lease already exists")
	fails(t, m, "/v3/lease/revoke", `{"ID":"123"}`, 404, 5, "etcdserver: requested lease not found")
	fails(t, m, "/v3/election/leader", `{"name":"bm9uZQ=="}`, lockNotFound(), 2, "election: no leader")
	fails(t, m, "/v3/auth/user/get", `{"name":"x"}`, 400, 9, "etcdserver: user name not found")
	fails(t, m, "/v3/kv/txn", `{"success":[{"request_put":{"key":"aw=="}},{"request_put":{"key":"aw=="}}]}`, 400, 3, "etcdserver: duplicate key given in txn request")
}

// The error of a read at a compacted revision is a 400 with code and message, and `error` for older
// clients.
func TestErrorBodyKeepsOldField(t *testing.T) {
	target.SkipEtcd(t, "its errors lack the field error")
	m := one(t)
	ok(t, m, "/v3/kv/put", `{"key":"aw==","value":"dg=="}`)
	ok(t, m, "/v3/kv/put", `{"key":"aw==","value":"dg=="}`)
	ok(t, m, "/v3/kv/compaction", `{"revision":"3"}`)
	code, v := m.Post("/v3/kv/range", `{"key":"aw==","revision":"2"}`)
	const text = "etcdserver: mvcc: required revision has been compacted"
	if code != 400 || v["code"] != float64(11) || v["message"] != text || v["error"] != text {
		t.Errorf("%d %v", code, v)
	}
}

// What is not JSON, not a known path or not POST is refused without harm.
func TestBadRequests(t *testing.T) {
	m := one(t)
	for _, body := range []string{`{`, `[]`, `{"key":"not base64!"}`, `{"key":5}`, `{"key":"aw==","limit":"many"}`, `null,`} {
		code, v := m.Post("/v3/kv/range", body)
		if code != 400 || v["code"] != float64(3) || v["message"] == "" {
			t.Errorf("%s: %d %v", body, code, v)
		}
	}
	code, v := m.Post("/v3/kv/nothing", `{}`)
	if code != 404 || v["code"] != float64(5) || v["message"] != "Not Found" {
		t.Errorf("unknown path: %d %v", code, v)
	}
	for _, method := range []string{"GET", "PUT", "DELETE"} {
		r := m.Do(method, "/v3/kv/range", `{"key":"aw=="}`)
		var e struct {
			Code    int
			Message string
		}
		if json.Unmarshal([]byte(r.Body), &e) != nil || (r.Code != 501 && r.Code != 405) || e.Code != 12 || e.Message != "Method Not Allowed" {
			t.Errorf("%s: %+v", method, r)
		}
	}
	if r := m.Do("POST", "/nothing", ``); r.Code != 404 {
		t.Errorf("path outside the gateway: %+v", r)
	}
	ok(t, m, "/v3/kv/put", `{"key":"aw=="}`)
}

// The old /v3beta prefix is the same API.
func TestV3BetaPrefix(t *testing.T) {
	m := one(t)
	ok(t, m, "/v3beta/kv/put", `{"key":"aw==","value":"dg=="}`)
	if r := ok(t, m, "/v3/kv/range", `{"key":"aw=="}`); r["count"] != "1" {
		t.Errorf("%v", r)
	}
}

// Values of a megabyte pass in both directions.
func TestLargeValue(t *testing.T) {
	m := one(t)
	big := b64(strings.Repeat("x", 1<<20))
	ok(t, m, "/v3/kv/put", `{"key":"aw==","value":"`+big+`"}`)
	if r := ok(t, m, "/v3/kv/range", `{"key":"aw=="}`); at(r, "kvs", 0, "value") != big {
		t.Error("the value came back changed")
	}
	code, v := m.Post("/v3/kv/put", `{"key":"aw==","value":"`+b64(strings.Repeat("x", 1600_000))+`"}`)
	if code != 400 || v["message"] != "etcdserver: request is too large" {
		t.Errorf("too large: %d %v", code, v["message"])
	}
}

// A password user is made without options, can log in, and its token works in the Authorization
// header.
func TestAuthorizationHeader(t *testing.T) {
	m := one(t, "--bcrypt-cost", "4")
	ok(t, m, "/v3/auth/user/add", `{"name":"root","password":"pw"}`)
	ok(t, m, "/v3/auth/user/grant", `{"user":"root","role":"root"}`)
	ok(t, m, "/v3/auth/user/add", `{"name":"u","password":"pw"}`)
	ok(t, m, "/v3/auth/role/add", `{"name":"r"}`)
	ok(t, m, "/v3/auth/role/grant", `{"name":"r","perm":{"permType":"READWRITE","key":"aw=="}}`)
	ok(t, m, "/v3/auth/user/grant", `{"user":"u","role":"r"}`)
	g := ok(t, m, "/v3/auth/role/get", `{"role":"r"}`)
	if at(g, "perm", 0, "permType") != "READWRITE" || at(g, "perm", 0, "key") != "aw==" {
		t.Errorf("role: %v", g)
	}
	ok(t, m, "/v3/auth/enable", `{}`)
	st := ok(t, m, "/v3/auth/status", `{}`)
	if st["enabled"] != true || st["authRevision"] == nil {
		t.Errorf("status: %v", st)
	}
	fails(t, m, "/v3/kv/range", `{"key":"aw=="}`, 400, 3, "etcdserver: user name is empty")
	fails(t, m, "/v3/auth/authenticate", `{"name":"u","password":"wrong"}`, 400, 3, "etcdserver: authentication failed, invalid user ID or password")
	token, _ := ok(t, m, "/v3/auth/authenticate", `{"name":"u","password":"pw"}`)["token"].(string)
	if token == "" {
		t.Fatal("no token")
	}
	post := func(body string, headers ...string) (int, string) {
		r := m.Do("POST", "/v3/kv/range", body, headers...)
		var e struct{ Message string }
		json.Unmarshal([]byte(r.Body), &e)
		return r.Code, e.Message
	}
	headers := [][2]string{{"Authorization", token}, {"Authorization", "Bearer " + token}}
	if !target.IsEtcd() { // etcd 3.7 ignores this header
		headers = append(headers, [2]string{"Grpc-Metadata-Token", token},
			[2]string{"Grpc-Metadata-Token", "Bearer " + token})
	}
	for _, h := range headers {
		if code, msg := post(`{"key":"aw=="}`, h[0], h[1]); code != 200 {
			t.Errorf("%s: %d %s", h, code, msg)
		}
	}
	if code, msg := post(`{"key":"eA=="}`, "Authorization", token); code != 403 || msg != "etcdserver: permission denied" {
		t.Errorf("foreign key: %d %s", code, msg)
	}
	if code, msg := post(`{"key":"aw=="}`, "Authorization", "rubbish"); code != 401 || msg != "etcdserver: invalid auth token" {
		t.Errorf("bad token: %d %s", code, msg)
	}
}

// A user without a password is made only when that is asked for.
func TestEmptyPasswordIsRefused(t *testing.T) {
	target.SkipEtcd(t, "it accepts an empty password")
	m := one(t)
	if code, v := m.Post("/v3/auth/user/add", `{"name":"u"}`); code != 400 {
		t.Errorf("%d %v", code, v)
	}
	ok(t, m, "/v3/auth/user/add", `{"name":"u","options":{"no_password":true}}`)
}

// lines opens a stream over the gateway and returns a function that reads the next object.
func lines(t testing.TB, m *target.Member, path string, body io.Reader) func() object {
	t.Helper()
	req, err := http.NewRequestWithContext(target.Ctx(t, 20*time.Second), "POST", m.ClientURL+path, body)
	target.Must(t, err)
	resp, err := http.DefaultClient.Do(req)
	target.Must(t, err)
	t.Cleanup(func() { resp.Body.Close() })
	dec := json.NewDecoder(bufio.NewReader(resp.Body))
	return func() object {
		t.Helper()
		var v object
		if err := dec.Decode(&v); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		return v
	}
}

// A watch is a stream of objects with `result`: first created, then events with base64 keys and
// values.
func TestWatchStream(t *testing.T) {
	m := one(t)
	next := lines(t, m, "/v3/watch", strings.NewReader(`{"create_request":{"key":"`+b64("d/")+`","range_end":"`+b64("d0")+`","prev_kv":true}}`))
	r := next()
	if at(r, "result", "created") != true || at(r, "result", "header", "revision") != "1" {
		t.Fatalf("created: %v", r)
	}
	ok(t, m, "/v3/kv/put", `{"key":"`+b64("x")+`"}`)
	ok(t, m, "/v3/kv/put", `{"key":"`+b64("d/1")+`","value":"`+b64("one")+`"}`)
	r = next()
	e := at(r, "result", "events", 0)
	if _, typed := e.(object)["type"]; typed || at(e, "kv", "key") != b64("d/1") || at(e, "kv", "value") != b64("one") || at(e, "kv", "mod_revision") != "3" {
		t.Errorf("put: %v", r)
	}
	ok(t, m, "/v3/kv/deleterange", `{"key":"`+b64("d/1")+`"}`)
	r = next()
	e = at(r, "result", "events", 0)
	if at(e, "type") != "DELETE" || at(e, "kv", "key") != b64("d/1") || at(e, "prev_kv", "value") != b64("one") {
		t.Errorf("delete: %v", r)
	}
}

// A watch from an old revision replays history, with filters; one from a compacted revision is
// canceled and says so.
func TestWatchHistoryAndCompaction(t *testing.T) {
	m := one(t)
	for _, v := range []string{"1", "2", "3"} {
		ok(t, m, "/v3/kv/put", `{"key":"aw==","value":"`+b64(v)+`"}`)
	}
	ok(t, m, "/v3/kv/deleterange", `{"key":"aw=="}`)
	next := lines(t, m, "/v3/watch", strings.NewReader(`{"create_request":{"key":"aw==","start_revision":"2","filters":["NOPUT"]}}`))
	next()
	if r := next(); at(r, "result", "events", 0, "type") != "DELETE" || at(r, "result", "events", 1) != nil {
		t.Errorf("filtered: %v", r)
	}
	ok(t, m, "/v3/kv/compaction", `{"revision":"4"}`)
	next = lines(t, m, "/v3/watch", strings.NewReader(`{"create_request":{"key":"aw==","start_revision":2}}`))
	next()
	if r := next(); at(r, "result", "canceled") != true || at(r, "result", "compact_revision") != "4" {
		t.Errorf("compacted: %v", r)
	}
}

// One body may create several watches, which get ids of their own.
func TestTwoWatchesInOneBody(t *testing.T) {
	m := one(t)
	next := lines(t, m, "/v3/watch", strings.NewReader(`{"create_request":{"key":"YQ=="}}{"create_request":{"key":"Yg==","watch_id":"7"}}`))
	if r := next(); at(r, "result", "created") != true || at(r, "result", "watch_id") != nil {
		t.Errorf("first: %v", r)
	}
	if r := next(); at(r, "result", "created") != true || at(r, "result", "watch_id") != "7" {
		t.Errorf("second: %v", r)
	}
	ok(t, m, "/v3/kv/put", `{"key":"Yg=="}`)
	if r := next(); at(r, "result", "watch_id") != "7" || at(r, "result", "events", 0, "kv", "key") != "Yg==" {
		t.Errorf("event: %v", r)
	}
}

// A watch whose client dies, with or without a sensible body, does not affect the server.
func TestWatchClientDies(t *testing.T) {
	m := one(t)
	host := strings.TrimPrefix(m.ClientURL, "http://")
	for i, body := range []string{"", "{", "garbage", `{"create_request":{}}`, `{"create_request":{"key":"aw=="}}`, "\x00\xff", "", "{", "[1]", `{"cancel_request":{"watch_id":"5"}}`} {
		c, err := net.Dial("tcp", host)
		target.Must(t, err)
		fmt.Fprintf(c, "POST /v3/watch HTTP/1.1\r\nHost: %s\r\nTransfer-Encoding: chunked\r\n\r\n", host)
		if body != "" {
			fmt.Fprintf(c, "%x\r\n%s\r\n", len(body), body)
		}
		if i%2 == 0 {
			fmt.Fprint(c, "0\r\n\r\n")
		}
		c.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
		io.Copy(io.Discard, c)
		c.Close()
	}
	if !m.Alive() {
		t.Fatal("the server died")
	}
	ok(t, m, "/v3/kv/put", `{"key":"aw=="}`)
}

// Keeping a lease alive answers its id and TTL as strings; of a lease that is gone there is no TTL.
func TestLeaseKeepAlive(t *testing.T) {
	m := one(t)
	ok(t, m, "/v3/lease/grant", `{"ID":"5","TTL":"100"}`)
	next := lines(t, m, "/v3/lease/keepalive", strings.NewReader(`{"ID":"5"}`+"\n"+`{"ID":"6"}`))
	r := next()
	if at(r, "result", "ID") != "5" || at(r, "result", "TTL") != "100" || at(r, "result", "header", "revision") == nil {
		t.Errorf("alive: %v", r)
	}
	r = next()
	if at(r, "result", "ID") != "6" || at(r, "result", "TTL") != nil {
		t.Errorf("gone: %v", r)
	}
}

// A snapshot over the gateway is a stream of base64 blobs that ends with the SHA-256 of the rest.
func TestSnapshotStream(t *testing.T) {
	m := one(t)
	ok(t, m, "/v3/kv/put", `{"key":"aw==","value":"`+b64("needle in the snapshot")+`"}`)
	r := m.Do("POST", "/v3/maintenance/snapshot", `{}`)
	var data []byte
	for line := range strings.Lines(r.Body) {
		var v object
		target.Must(t, json.Unmarshal([]byte(line), &v))
		blob, _ := at(v, "result", "blob").(string)
		b, err := base64.StdEncoding.DecodeString(blob)
		target.Must(t, err)
		data = append(data, b...)
	}
	if r.Code != 200 || len(data) < 64 {
		t.Fatalf("%d with %d bytes", r.Code, len(data))
	}
	n := len(data) - sha256.Size
	if sum := sha256.Sum256(data[:n]); string(sum[:]) != string(data[n:]) {
		t.Error("the last 32 bytes are not the hash of the rest")
	}
}

// Locks and elections work over JSON, and observing is a stream.
func TestLockAndElection(t *testing.T) {
	m := one(t)
	ok(t, m, "/v3/lease/grant", `{"ID":"171","TTL":"60"}`)
	l := ok(t, m, "/v3/lock/lock", `{"name":"`+b64("l")+`","lease":"171"}`)
	if l["key"] != b64("l/ab") {
		t.Errorf("lock: %v", l)
	}
	ok(t, m, "/v3/lock/unlock", `{"key":"`+b64("l/ab")+`"}`)
	c := ok(t, m, "/v3/election/campaign", `{"name":"`+b64("e")+`","lease":171,"value":"`+b64("v1")+`"}`)
	leader, _ := json.Marshal(c["leader"])
	if at(c, "leader", "key") != b64("e/ab") || at(c, "leader", "lease") != "171" || at(c, "leader", "rev") == nil {
		t.Errorf("campaign: %v", c)
	}
	next := lines(t, m, "/v3/election/observe", strings.NewReader(`{"name":"`+b64("e")+`"}`))
	if r := next(); at(r, "result", "kv", "value") != b64("v1") {
		t.Errorf("observe: %v", r)
	}
	ok(t, m, "/v3/election/proclaim", `{"leader":`+string(leader)+`,"value":"`+b64("v2")+`"}`)
	if r := next(); at(r, "result", "kv", "value") != b64("v2") {
		t.Errorf("observe: %v", r)
	}
	ok(t, m, "/v3/election/resign", `{"leader":`+string(leader)+`}`)
	fails(t, m, "/v3/election/leader", `{"name":"`+b64("e")+`"}`, lockNotFound(), 2, "election: no leader")
	fails(t, m, "/v3/lock/lock", `{"name":"bA==","lease":"999"}`, lockNotFound(), 2, "etcdserver: requested lease not found")
}

// What is written over gRPC is read over JSON and the reverse, on one port.
func TestOnePortForBoth(t *testing.T) {
	m := one(t)
	cli := m.Client()
	if _, err := cli.Put(target.Ctx(t, 5*time.Second), "k", "grpc"); err != nil {
		t.Fatal(err)
	}
	if r := ok(t, m, "/v3/kv/range", `{"key":"aw=="}`); at(r, "kvs", 0, "value") != b64("grpc") {
		t.Errorf("%v", r)
	}
	ok(t, m, "/v3/kv/put", `{"key":"aw==","value":"`+b64("json")+`"}`)
	g, err := cli.Get(target.Ctx(t, 5*time.Second), "k")
	if err != nil || string(g.Kvs[0].Value) != "json" {
		t.Errorf("%v %v", g, err)
	}
}

// Without flags, a web page can neither read nor write, be it from another origin or under a name of its own.
func TestWebPagesAreRefused(t *testing.T) {
	target.SkipEtcd(t, "it allows all origins and host names by default")
	m := one(t)
	for _, x := range []struct {
		header, value, flag string
		code                int
	}{
		{"Origin", "http://a.example:8080", "--cors", 403},
		{"Host", "a.example", "--host-whitelist", 421},
	} {
		r := m.Do("POST", "/v3/kv/put", `{"key":"aw=="}`, x.header, x.value)
		if r.Code != x.code || !strings.Contains(r.Body, x.flag) || r.Header.Get("Access-Control-Allow-Origin") != "" {
			t.Errorf("%s: %+v", x.header, r)
		}
		if r := m.Do("GET", "/health", "", x.header, x.value); r.Code != 200 {
			t.Errorf("a health check with %s: %+v", x.header, r)
		}
	}
	if v := ok(t, m, "/v3/kv/range", `{"key":"aw=="}`); v["kvs"] != nil {
		t.Errorf("a refused put has written %v", v)
	}
}

// --cors lets browsers of any origin call, or those of named origins.
func TestCORS(t *testing.T) {
	m := one(t, "--cors", "*")
	r := m.Do("OPTIONS", "/v3/kv/range", "", "Origin", "http://a.example:8080")
	if r.Code != 200 || r.Header.Get("Access-Control-Allow-Origin") != "*" || r.Header.Get("Access-Control-Allow-Methods") != "POST, GET, OPTIONS, PUT, DELETE" ||
		r.Header.Get("Access-Control-Allow-Headers") != "accept, content-type, authorization" {
		t.Errorf("%+v", r)
	}
	m = one(t, "--cors", "http://a.example:8080")
	if r := m.Do("OPTIONS", "/v3/kv/range", "", "Origin", "http://a.example:8080"); r.Header.Get("Access-Control-Allow-Origin") != "http://a.example:8080" {
		t.Errorf("named origin: %+v", r)
	}
	if r := m.Do("OPTIONS", "/v3/kv/range", "", "Origin", "http://b.example:8080"); r.Header.Get("Access-Control-Allow-Origin") != "" {
		t.Errorf("another origin: %+v", r)
	}
}

// With a host whitelist a request for another host is misdirected.
func TestHostWhitelist(t *testing.T) {
	m := one(t, "--host-whitelist", "good.example,127.0.0.1")
	if r := m.Do("GET", "/version", "", "Host", "good.example"); r.Code != 200 {
		t.Errorf("named host: %+v", r)
	}
	if r := m.Do("GET", "/version", "", "Host", "bad.example"); r.Code != 421 {
		t.Errorf("another host: %+v", r)
	}
	if r := one(t, "--host-whitelist", "*").Do("GET", "/version", "", "Host", "bad.example"); r.Code != 200 {
		t.Errorf("all hosts: %+v", r)
	}
}

// The gateway can be switched off; the other endpoints stay.
func TestGatewayOff(t *testing.T) {
	m := one(t, "--enable-grpc-gateway=false")
	if r := m.Do("POST", "/v3/kv/range", `{"key":"aw=="}`); r.Code != 404 {
		t.Errorf("gateway: %+v", r)
	}
	if r := m.Do("GET", "/health", ""); r.Code != 200 {
		t.Errorf("health: %+v", r)
	}
}
