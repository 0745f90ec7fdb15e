package gateway_test

import (
	"bufio"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/embed/coorddtest"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/server/gateway"
)

// watchAt serves a gateway for a member in memory, and returns a function that watches the key k there.
func watchAt(t *testing.T, n *embed.Node) func(accept, lastID string) *http.Response {
	g := must.Get(gateway.New(gateway.Config{Conn: n.Conn(), MaxRequestBytes: 1 << 20}))(t)
	t.Cleanup(g.Close)
	client := httptest.NewTestServer(t, g).Client()
	return func(accept, lastID string) *http.Response {
		r := must.Get(http.NewRequestWithContext(t.Context(), "GET", "http://member/v1/kv/k?watch", nil))(t)
		r.Header.Set("Accept", accept)
		r.Header.Set("Last-Event-ID", lastID)
		resp := must.Get(client.Do(r))(t)
		t.Cleanup(func() { _ = resp.Body.Close() })
		return resp
	}
}

// A stream of events ends at a member that is cut off. An EventSource, which gives up at any status but 200, can come
// back until the member has a leader, and misses nothing. A change of the leader does not end the stream.
func TestEventsEndAtCutOffMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const eventSource = "text/event-stream"
		const end = "id: 1\n\nevent: end\ndata: {\"error\":\"etcdserver: no leader\","
		cluster := coorddtest.Start(t, 3)
		follower := (cluster.Leader() + 1) % 3
		watch := watchAt(t, cluster.Node(follower))
		first := watch(eventSource, "")
		cluster.Isolate(follower)
		for _, resp := range []func() *http.Response{
			func() *http.Response { return first },
			func() *http.Response { return watch(eventSource, "1") },
		} {
			r := resp()
			text := string(must.Get(io.ReadAll(r.Body))(t))
			if r.StatusCode != http.StatusOK || r.Header.Get("Content-Type") != eventSource || !r.Close || !strings.HasPrefix(text, end) {
				t.Errorf("%s with %v: %q", r.Status, r.Header, text)
			}
		}
		if code := watch("*/*", "1").StatusCode; code != http.StatusServiceUnavailable {
			t.Errorf("another client gets the status %d", code)
		}
		if code := watch(eventSource, "x").StatusCode; code != http.StatusBadRequest {
			t.Errorf("a wrong request gets the status %d", code)
		}

		put := func(value string) {
			must.Get(cluster.Node(cluster.Leader()).Client().Put(t.Context(), "k", value))(t)
		}
		put("missed")
		cluster.Heal(follower)
		must.Get(cluster.Node(follower).Client().Get(t.Context(), "k"))(t)
		e := events{t, bufio.NewReader(watch(eventSource, "1").Body)}
		e.next()
		if got := e.next(); !strings.Contains(got, "missed") {
			t.Errorf("after the partition: %q", got)
		}
		cluster.Stop(cluster.Leader())
		put("later")
		if got := e.next(); !strings.Contains(got, "later") {
			t.Errorf("under a new leader: %q", got)
		}
	})
}
