package gateway_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/websocket"

	"github.com/coordd/coordd/internal/test/must"
)

// Each message is one frame, because this client takes a frame for a message. Its pings do not interrupt a frame.
func TestMessageIsOneFrame(t *testing.T) {
	url := start(t, nil)
	open := func(path, request string) *websocket.Conn {
		conn := must.Get(websocket.Dial("ws"+strings.TrimPrefix(url, "http")+path, "", url))(t)
		t.Cleanup(func() { _ = conn.Close() })
		must.OK(t, conn.SetDeadline(time.Now().Add(waitTimeout)))
		must.OK(t, websocket.Message.Send(conn, request))
		return conn
	}
	receive := func(conn *websocket.Conn, size int) {
		var frame []byte
		must.OK(t, websocket.Message.Receive(conn, &frame))
		if len(frame) < size || !json.Valid(frame) {
			t.Fatalf("a frame has %d bytes for a value of %d: %.100s", len(frame), size, frame)
		}
	}
	watcher := open("/v3/watch", create)
	receive(watcher, 0)
	watcher.PayloadType = websocket.PingFrame
	for _, size := range []int{1, 40_000, 50_000, 1 << 20} {
		do(t, "PUT", url+"/v1/kv/k", strings.Repeat("x", size))
		must.Get(fmt.Fprint(watcher, size))(t)
		receive(watcher, size)
		receive(open("/v3/kv/range", `{"key":"aw=="}`), size)
	}
}

func TestPingIsAnswered(t *testing.T) {
	socket := dial(t, start(t, nil)+"/v3/watch", nil)
	must.OK(t, socket.Ping(socket.CloseRead(t.Context())))
}
