package front

import (
	"strings"
	"testing"

	"golang.org/x/net/websocket"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
)

// This library cannot omit the header Origin, so its users invent one.
func TestWebSocketLibraryThatNeedsOrigin(t *testing.T) {
	t.Parallel()
	member := cluster.New(t, 1).Members[0].ClientURL
	url := strings.Replace(member, "http", "ws", 1) + "/v3/kv/put"
	for _, origin := range []string{"http://localhost/", "http://localhost", "http://127.0.0.1:8080", "http://program.example/", member} {
		config := must.Get(websocket.NewConfig(url, origin))(t)
		conn, err := config.DialContext(limited(t))
		if err != nil {
			t.Errorf("origin %s: %v", origin, err)
			continue
		}
		var response string
		must.OK(t, websocket.Message.Send(conn, `{"key": "aw=="}`))
		if err := websocket.Message.Receive(conn, &response); !strings.Contains(response, `"revision"`) {
			t.Errorf("origin %s: %q, %v", origin, response, err)
		}
		_ = conn.Close() // the member may have closed it
	}
}
