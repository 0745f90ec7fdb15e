package gateway_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
	"go.uber.org/goleak"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// waitTimeout bounds how long a test waits, so that a test that hangs fails with its name.
const waitTimeout = 2 * time.Minute

// start starts a member and returns its URL.
func start(t *testing.T, change func(*embed.Config)) string {
	t.Helper()
	cfg := embed.NewTestConfig(t.TempDir())
	cfg.BcryptCost = 4
	cfg.ListenClientURLs = []string{"http://127.0.0.1:0"}
	if change != nil {
		change(cfg)
	}
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	n, err := embed.Start(ctx, cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		http.DefaultClient.CloseIdleConnections()
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	if err := n.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	return n.ClientURLs()[0]
}

// post sends a request and returns the status and the body of the response.
func post(t *testing.T, url, body string) (int, string) {
	t.Helper()
	resp, err := http.Post(url, "application/json", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(data)
}

// message is a response of a stream of watchers.
type message struct {
	Result struct {
		Created, Canceled bool
		CancelReason      string `json:"cancel_reason"`
		Events            []json.RawMessage
	}
	Error *struct {
		Code    int
		Message string
	}
}

// watch is a stream of watchers over HTTP whose client can send requests at any time.
type watch struct {
	t    *testing.T
	body *io.PipeWriter
	resp *http.Response
	dec  *json.Decoder
}

// openWatch opens a stream with its first request.
func openWatch(t *testing.T, url, request string) *watch {
	t.Helper()
	r, w := io.Pipe()
	go func() { _, _ = io.WriteString(w, request) }() // ends when the server reads or the test closes the pipe
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	t.Cleanup(func() { cancel(); _ = r.Close() })
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url+"/v3/watch", r)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = resp.Body.Close() })
	return &watch{t, w, resp, json.NewDecoder(bufio.NewReader(resp.Body))}
}

func (w *watch) next() message {
	w.t.Helper()
	var m message
	if err := w.dec.Decode(&m); err != nil {
		w.t.Fatal(err)
	}
	return m
}

func (w *watch) send(request string) {
	w.t.Helper()
	if _, err := io.WriteString(w.body, request); err != nil {
		w.t.Fatal(err)
	}
}

const create = `{"create_request":{"key":"aw==","watch_id":"7"}}`

// A client can cancel a watcher and create another one while it reads events.
func TestCancelWatcher(t *testing.T) {
	url := start(t, nil)
	w := openWatch(t, url, create)
	if m := w.next(); !m.Result.Created {
		t.Errorf("created: %+v", m)
	}
	if code, body := post(t, url+"/v3/kv/put", `{"key":"aw=="}`); code != http.StatusOK {
		t.Fatal(body)
	}
	if m := w.next(); len(m.Result.Events) != 1 {
		t.Errorf("event: %+v", m)
	}
	w.send(`{"cancel_request":{"watch_id":"7"}}`)
	if m := w.next(); !m.Result.Canceled {
		t.Errorf("canceled: %+v", m)
	}
	w.send(create)
	if m := w.next(); !m.Result.Created {
		t.Errorf("created again: %+v", m)
	}
	w.send(`{"create_request":5}`)
	if m := w.next(); m.Error == nil || m.Error.Code != 3 || !strings.Contains(m.Error.Message, "not valid JSON") {
		t.Errorf("bad request: %+v", m)
	}
	if err := w.dec.Decode(new(message)); err != io.EOF {
		t.Errorf("after the error: %v", err)
	}
}

// The response ends when the last watcher has ended and the client cannot create another one.
func TestLastWatcherEnds(t *testing.T) {
	url := start(t, nil)
	w := openWatch(t, url, create)
	if m := w.next(); !m.Result.Created {
		t.Errorf("created: %+v", m)
	}
	w.send(`{"cancel_request":{"watch_id":"7"}}`)
	if m := w.next(); !m.Result.Canceled {
		t.Errorf("canceled: %+v", m)
	}
	_ = w.body.Close()
	if err := w.dec.Decode(new(message)); err != io.EOF {
		t.Errorf("after the last watcher: %v", err)
	}

	const refused = `{"create_request":{"key":"aw==","start_revision":"-1"}}`
	for _, body := range []string{refused, refused + refused, `{"progress_request":{}}`} {
		if code, got := post(t, url+"/v3/watch", body); code != http.StatusOK || strings.Count(got, `"canceled":true`) != strings.Count(body, "create") {
			t.Errorf("%s: %d %s", body, code, got)
		}
	}
}

// metric returns the value of a metric without labels.
func metric(t *testing.T, url, name string) (value float64) {
	t.Helper()
	resp, err := http.Get(url + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	s := bufio.NewScanner(resp.Body)
	for s.Scan() {
		if rest, ok := strings.CutPrefix(s.Text(), name+" "); ok {
			if _, err := fmt.Sscan(rest, &value); err != nil {
				t.Fatal(err)
			}
		}
	}
	return value
}

// The watchers of a client end when it disconnects, however it has sent its requests.
func TestDisconnect(t *testing.T) {
	url := start(t, nil)
	for name, open := range map[string]func() (disconnect func()){
		"whole body": func() func() {
			resp, err := http.Post(url+"/v3/watch", "", strings.NewReader(create))
			if err != nil {
				t.Fatal(err)
			}
			return func() { _ = resp.Body.Close() }
		},
		"open body": func() func() {
			w := openWatch(t, url, create)
			return func() { _ = w.resp.Body.Close() }
		},
		"socket": func() func() {
			c := dial(t, url+"/v3/watch", nil)
			write(t, c, create)
			read(t, c)
			return func() { _ = c.CloseNow() }
		},
	} {
		const watchers = "etcd_debugging_mvcc_watcher_total"
		disconnect := open()
		waitFor(t, name+": a watcher", func() bool { return metric(t, url, watchers) == 1 })
		disconnect()
		waitFor(t, name+": no watcher", func() bool { return metric(t, url, watchers) == 0 })
	}
}

func waitFor(t *testing.T, what string, done func() bool) {
	t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	end := time.After(waitTimeout)
	for !done() {
		select {
		case <-tick.C:
		case <-end:
			t.Fatalf("waited too long for %s", what)
		}
	}
}

func dial(t *testing.T, url string, o *websocket.DialOptions) *websocket.Conn {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	c, _, err := websocket.Dial(ctx, url, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.CloseNow() })
	return c
}

func write(t *testing.T, c *websocket.Conn, text string) {
	t.Helper()
	if err := c.Write(t.Context(), websocket.MessageText, []byte(text)); err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, c *websocket.Conn) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	_, data, err := c.Read(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// closed returns the reason why the server has closed a connection.
func closed(t *testing.T, c *websocket.Conn) websocket.StatusCode {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	_, data, err := c.Read(ctx)
	if err == nil {
		t.Errorf("got %s instead of the end", data)
	}
	return websocket.CloseStatus(err)
}

func TestSocket(t *testing.T) {
	url := start(t, nil)
	c := dial(t, url+"/v3/kv/put", nil)
	write(t, c, `{"key":"aw==","value":"dg=="}`)
	if got := read(t, c); !strings.Contains(got, `"revision":"2"`) {
		t.Error(got)
	}
	if code := closed(t, c); code != websocket.StatusNormalClosure {
		t.Errorf("closed with %d", code)
	}
	c = dial(t, url+"/v3/kv/range", nil)
	write(t, c, `{}`)
	if got := read(t, c); got != `{"error":"etcdserver: key is not provided","code":3,"message":"etcdserver: key is not provided"}` {
		t.Error(got)
	}
	c = dial(t, url+"/v3/watch", nil)
	for _, x := range [][2]string{
		{create, `"created":true`},
		{`{"create_request":{"key":"aw==","start_revision":"2","watch_id":"8"}}`, `"created":true`},
		{"", `"value":"dg=="`},
		{`{"cancel_request":{"watch_id":"7"}}`, `"canceled":true`},
		{`[]`, `{"error":{"code":3,`},
	} {
		if x[0] != "" {
			write(t, c, x[0])
		}
		if got := read(t, c); !strings.Contains(got, x[1]) {
			t.Errorf("%s: got %s", x[0], got)
		}
	}
	if code := closed(t, c); code != websocket.StatusNormalClosure {
		t.Errorf("closed with %d", code)
	}
}

// Web pages of other origins cannot open a connection unless --cors names them. Browsers send the token as a protocol.
func TestSocketOrigin(t *testing.T) {
	url := start(t, func(c *embed.Config) { c.CORS = []string{"http://a.example:8080"} })
	for origin, want := range map[string]bool{"": true, "http://a.example:8080": true, "http://b.example": false, url: true} {
		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
		o := &websocket.DialOptions{HTTPHeader: http.Header{}, Subprotocols: []string{"Bearer", "abc.1"}}
		if origin != "" {
			o.HTTPHeader.Set("Origin", origin)
		}
		c, _, err := websocket.Dial(ctx, url+"/v3/auth/status", o)
		if (err == nil) != want {
			t.Errorf("origin %q: %v", origin, err)
		}
		if err == nil {
			if c.Subprotocol() != "Bearer" {
				t.Errorf("protocol %q", c.Subprotocol())
			}
			_ = c.CloseNow()
		}
		cancel()
	}
}

// Requests that are too large get an error, and take no more memory than the limit.
func TestLargeRequests(t *testing.T) {
	url := start(t, func(c *embed.Config) { c.MaxRequestBytes = 1000 })
	const want = `"message":"etcdserver: request is too large"`
	large := strings.Repeat("A", 2_000_000)
	if code, body := post(t, url+"/v3/kv/put", `{"key":"aw==","value":"`+large[:2000]+`"}`); code != http.StatusBadRequest || !strings.Contains(body, want) {
		t.Errorf("large value: %d %s", code, body)
	}
	if code, body := post(t, url+"/v3/kv/put", `{"key":"aw==","value":"`+large+`"}`); code != http.StatusBadRequest || !strings.Contains(body, want) {
		t.Errorf("larger value: %d %s", code, body)
	}
	w := openWatch(t, url, create)
	w.next()
	go func() { _, _ = io.WriteString(w.body, `{"create_request":{"key":"`+large) }() // fails when the stream ends
	if m := w.next(); m.Error == nil || m.Error.Message != "etcdserver: request is too large" {
		t.Errorf("stream: %+v", m)
	}
	for _, levels := range []int{5_000, 15_000} {
		deep := strings.Repeat(`{"success":[{"request_txn":`, levels) + "{}" + strings.Repeat("}]}", levels)
		if code, body := post(t, url+"/v3/kv/txn", deep); code != http.StatusBadRequest || !strings.Contains(body, "depth") {
			t.Errorf("%d levels: %d %s", levels, code, body)
		}
	}
}

// A member that closes ends the streams of its HTTP clients, and tells them why.
func TestCloseEndsStreams(t *testing.T) {
	testenv.SkipLong(t)
	cfg := embed.NewTestConfig(t.TempDir())
	cfg.ListenClientURLs = []string{"http://127.0.0.1:0"}
	n, err := embed.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := n.WaitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	url := n.ClientURLs()[0]
	w := openWatch(t, url, create)
	w.next()
	c := dial(t, url+"/v3/watch", nil)
	write(t, c, create)
	read(t, c)
	done := make(chan error)
	go func() { done <- n.Close() }()
	if m := w.next(); m.Error == nil || m.Error.Message != "etcdserver: server stopped" {
		t.Errorf("HTTP: %+v", m)
	}
	if got := read(t, c); !strings.Contains(got, "server stopped") {
		t.Errorf("socket: %s", got)
	}
	if err := <-done; err != nil {
		t.Error(err)
	}
	http.DefaultClient.CloseIdleConnections()
}

// A client that has sent more than its request and vanishes does not keep its place in the queue of a
// lock. net/http does not notice the end of such a connection.
func TestVanishedClientLeavesQueue(t *testing.T) {
	testenv.SkipLong(t)
	url := start(t, nil)
	_, granted := post(t, url+"/v3/lease/grant", `{"TTL":"3600"}`)
	lease := regexp.MustCompile(`"ID":"(\d+)"`).FindStringSubmatch(granted)
	if lease == nil {
		t.Fatal(granted)
	}
	if code, body := post(t, url+"/v3/lock/lock", `{"name":"bG9jaw=="}`); code != http.StatusOK {
		t.Fatal(body)
	}
	// waitFor waits until the queue, which is the prefix "lock/", has n keys.
	waitFor := func(n string) {
		again, limit := time.NewTicker(10*time.Millisecond), time.After(waitTimeout)
		defer again.Stop()
		for {
			_, body := post(t, url+"/v3/kv/range", `{"key":"bG9jay8=","range_end":"bG9jazA=","count_only":true}`)
			if strings.Contains(body, `"count":"`+n+`"`) {
				return
			}
			select {
			case <-again.C:
			case <-limit:
				t.Fatalf("the queue does not have %s keys: %s", n, body)
			}
		}
	}
	waitFor("1")
	conn, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	body := fmt.Sprintf(`{"name":"bG9jaw==","lease":"%s"}`, lease[1])
	if _, err := fmt.Fprintf(conn, "POST /v3/lock/lock HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", len(body), body); err != nil {
		t.Fatal(err)
	}
	waitFor("2")
	if _, err := io.WriteString(conn, "+"); err != nil { // net/http reads it, and looks no further
		t.Fatal(err)
	}
	if err := conn.Close(); err != nil {
		t.Fatal(err)
	}
	waitFor("1")
}
