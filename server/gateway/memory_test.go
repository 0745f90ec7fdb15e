package gateway_test

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// The values of these tests are together far larger than the buffers of a socket.
const (
	largeValues = 24
	largeSize   = 1 << 20

	largeRange = `"key":"YS8=","range_end":"YTA="`
	largeWatch = `{"create_request":{` + largeRange + `,"start_revision":"1"}}`
)

// startLarge starts a member with the large values below a/.
func startLarge(t *testing.T, change func(*embed.Config)) string {
	url := start(t, change)
	value := base64.StdEncoding.EncodeToString(bytes.Repeat([]byte("x"), largeSize))
	for i := range largeValues {
		key := base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "a/%d", i))
		if code, body := post(t, url+"/v3/kv/put", `{"key":"`+key+`","value":"`+value+`"}`); code != http.StatusOK {
			t.Fatal(body)
		}
	}
	return url
}

// awaitMetric waits until done accepts the value of a metric.
func awaitMetric(t *testing.T, url, name string, done func(float64) bool) {
	t.Helper()
	line := regexp.MustCompile(`(?m)^` + name + ` (\S+)$`)
	for begin := time.Now(); ; <-time.After(10 * time.Millisecond) {
		resp := must.Get(http.Get(url + "/metrics"))(t)
		text := must.Get(io.ReadAll(resp.Body))(t)
		_ = resp.Body.Close()
		value := must.Get(strconv.ParseFloat(string(line.FindSubmatch(text)[1]), 64))(t)
		if done(value) {
			return
		}
		if time.Since(begin) > waitTimeout {
			t.Fatalf("%s is %v", name, value)
		}
	}
}

// sendOnly sends a request, and returns its connection without reading.
func sendOnly(t *testing.T, url, request, body string) net.Conn {
	conn := must.Get(net.Dial("tcp", strings.TrimPrefix(url, "http://")))(t)
	t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(waitTimeout))
	must.Get(fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", request, len(body), body))(t)
	return conn
}

// readLarge reads as many bytes of the response on conn as the large values have.
func readLarge(t *testing.T, conn net.Conn) {
	t.Helper()
	resp := must.Get(http.ReadResponse(bufio.NewReader(conn), nil))(t)
	must.Get(io.CopyN(io.Discard, resp.Body, largeValues*largeSize))(t)
}

// A response counts in the budget while its client does not read, and until the client has left.
func TestUnreadResponsesCountInBudget(t *testing.T) {
	testenv.SkipLong(t)
	url := startLarge(t, nil)
	counts := func(t *testing.T, read func(), conn io.Closer) {
		awaitMetric(t, url, "coordd_responses_bytes", func(n float64) bool { return n >= largeSize })
		read()
		_ = conn.Close()
		awaitMetric(t, url, "coordd_responses_bytes", func(n float64) bool { return n == 0 })
	}
	for path, request := range map[string]string{"/v3/kv/range": `{` + largeRange + `}`, "/v3/watch": largeWatch} {
		t.Run("WebSocket "+path, func(t *testing.T) {
			conn, _, err := websocket.Dial(t.Context(), url+path, nil)
			if err != nil {
				t.Fatal(err)
			}
			conn.SetReadLimit(-1)
			if err := conn.Write(t.Context(), websocket.MessageText, []byte(request)); err != nil {
				t.Fatal(err)
			}
			counts(t, func() {
				for size := 0; size < largeValues*largeSize; {
					_, message, err := conn.Read(t.Context())
					if size += len(message); err != nil || !json.Valid(message) {
						t.Fatalf("after %d bytes: %v", size, err)
					}
				}
			}, websocket.NetConn(t.Context(), conn, websocket.MessageText))
		})
	}
	for _, c := range [][2]string{
		{"POST /v3/kv/range", `{` + largeRange + `}`},
		{"POST /v3/kv/txn", `{"success":[{"request_range":{` + largeRange + `}}]}`},
		{"POST /v3/watch", largeWatch},
		{"POST /v3/maintenance/snapshot", ""},
		{"GET /v1/kv/a/?prefix", ""},
		{"GET /v1/kv/a/?prefix&watch&revision=1", ""},
		{"POST /v3/kv/deleterange", `{` + largeRange + `,"prev_kv":true}`},
	} {
		t.Run(c[0], func(t *testing.T) {
			if !strings.HasSuffix(c[0], "deleterange") {
				counts(t, func() {}, sendOnly(t, url, c[0], c[1]))
			}
			conn := sendOnly(t, url, c[0], c[1])
			counts(t, func() { readLarge(t, conn) }, conn)
		})
	}
}

// Watchers that catch up wait for memory if others do not read, and get their events when those have left.
func TestWatchersWaitForMemory(t *testing.T) {
	testenv.SkipLong(t)
	url := startLarge(t, func(c *embed.Config) { c.MaxAllResponseBytes = 16 << 20 })
	var stalled []net.Conn
	for range 10 {
		stalled = append(stalled, sendOnly(t, url, "POST /v3/watch", largeWatch))
	}
	awaitMetric(t, url, "coordd_responses_waiting", func(n float64) bool { return n >= 2 })
	reader := sendOnly(t, url, "POST /v3/watch", largeWatch)
	for _, conn := range stalled {
		_ = conn.Close()
	}
	readLarge(t, reader)
}

// Each object of a stream is one chunk, because some clients parse each chunk alone.
func TestObjectIsOneChunk(t *testing.T) {
	testenv.SkipLong(t)
	r := bufio.NewReader(sendOnly(t, startLarge(t, nil), "POST /v3/watch", largeWatch))
	for must.Get(r.ReadString('\n'))(t) != "\r\n" { // skip the headers
	}
	for events := 0; events < largeValues; {
		size := must.Get(strconv.ParseInt(strings.TrimSpace(must.Get(r.ReadString('\n'))(t)), 16, 32))(t)
		chunk := make([]byte, size+2)
		must.Get(io.ReadFull(r, chunk))(t)
		var m message
		if err := json.Unmarshal(chunk, &m); err != nil || !bytes.HasSuffix(chunk, []byte("}\n\r\n")) {
			t.Fatalf("a chunk of %d bytes: %v", size, err)
		}
		events += len(m.Result.Events)
	}
}
