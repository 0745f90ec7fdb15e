package embed

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"google.golang.org/grpc"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
)

// A handler must get the requests for its path, and must be able to call the node.
func TestHandlers(t *testing.T) {
	cfg := NewTestConfig(t.TempDir())
	cfg.ListenClientURLs = []string{"http://127.0.0.1:0"}
	cfg.Handlers = map[string]func(grpc.ClientConnInterface) http.Handler{
		"/keys/": func(conn grpc.ClientConnInterface) http.Handler {
			c, err := client.NewFromConn(conn)
			if err != nil {
				t.Error(err)
			}
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				got, err := c.Get(r.Context(), r.URL.Path)
				if err != nil || len(got.Kvs) == 0 {
					http.NotFound(w, r)
					return
				}
				_, _ = w.Write(got.Kvs[0].Value)
			})
		},
	}
	n := ready(t, start(t, cfg))
	if _, err := n.Client().Put(testContext(t), "/keys/greeting", "hello"); err != nil {
		t.Fatal(err)
	}
	if code, body := get(t, n.ClientURLs()[0]+"/keys/greeting"); code != http.StatusOK || body != "hello" {
		t.Errorf("%d %q", code, body)
	}
	if code, _ := get(t, n.ClientURLs()[0]+"/health"); code != http.StatusOK {
		t.Errorf("/health: %d", code)
	}
}

// namedHandlers returns handlers that answer with their key.
func namedHandlers(paths ...string) map[string]func(grpc.ClientConnInterface) http.Handler {
	all := map[string]func(grpc.ClientConnInterface) http.Handler{}
	for _, path := range paths {
		all[path] = func(grpc.ClientConnInterface) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "host "+path) })
		}
	}
	return all
}

func TestHandlersAtFreePaths(t *testing.T) {
	paths := strings.Fields("/ /status /api/v1/ /.well-known/ /v1/ /v2 /debug/ /debug/pprof/ /livez/ /metrics/ /console/")
	cfg := NewTestConfig(t.TempDir())
	cfg.ListenClientURLs = []string{"http://127.0.0.1:0"}
	cfg.Logger = zap.NewNop()
	cfg.Handlers = namedHandlers(paths...)
	url := ready(t, start(t, cfg)).ClientURLs()[0]
	keys := map[string]string{"/status/a": "/", "/api/v1/a": "/api/v1/", "/v2/a": "/"}
	for _, path := range paths {
		keys[path] = path
	}
	for path, key := range keys {
		if _, body := get(t, url+path); body != "host "+key {
			t.Errorf("%s: got %q, want the handler of %s", path, body, key)
		}
	}
	for _, path := range strings.Fields("/health /metrics /version /livez/serializable_read /debug/vars /v1/kv/a") {
		if code, body := get(t, url+path); code == 0 || strings.HasPrefix(body, "host ") {
			t.Errorf("%s: got %q, want the page of the member", path, body)
		}
	}
}

// By default, no web page reaches a handler, but programs do under each name that the member was given.
func TestHandlersRefuseWebPages(t *testing.T) {
	cfg := NewTestConfig(t.TempDir())
	cfg.ListenClientURLs = []string{"http://127.0.0.1:0"}
	cfg.AdvertiseClientURLs = []string{"http://advertised.example:2379"}
	cfg.Handlers = namedHandlers("/")
	url := ready(t, start(t, cfg)).listeners.clients[0].url
	for _, x := range []struct {
		host, site string
		want       int
	}{
		{"localhost", "same-origin", http.StatusOK},
		{"advertised.example", "", http.StatusOK},
		{"localhost", "cross-site", http.StatusForbidden},
		{"rebound.example", "", http.StatusMisdirectedRequest},
	} {
		r := must.Get(http.NewRequestWithContext(testContext(t), http.MethodGet, url+"/page", nil))(t)
		r.Host = x.host
		r.Close = true
		r.Header.Set("Sec-Fetch-Site", x.site)
		resp := must.Get(http.DefaultClient.Do(r))(t)
		if must.OK(t, resp.Body.Close()); resp.StatusCode != x.want {
			t.Errorf("%+v: %s", x, resp.Status)
		}
	}
}

func TestOnlyPprofServesProfiles(t *testing.T) {
	cfg := NewTestConfig(t.TempDir())
	cfg.ListenClientURLs = []string{"http://127.0.0.1:0"}
	cfg.Logger = zap.NewNop()
	cfg.Log.Level = "debug"
	url := ready(t, start(t, cfg)).ClientURLs()[0]
	if code, _ := get(t, url+"/debug/pprof/cmdline"); code != http.StatusNotFound {
		t.Errorf("the level debug serves the command line: %d", code)
	}
}

func TestHandlerPathsThatClash(t *testing.T) {
	invalid := []string{"", "a/", "GET /", "/{a}", "/a//b", "/a/../b", "/%68ealth"}
	needed := strings.Fields("/health /metrics /version /livez /readyz /readyz/non_learner /debug/vars")
	optional := strings.Fields("/v3/ /v3/a /v1/kv/a /openapi.json /debug/pprof/heap /console /console/a")
	for _, path := range slices.Concat(invalid, needed, optional) {
		cfg := NewTestConfig(t.TempDir())
		cfg.Handlers = namedHandlers(path)
		cfg.Pprof = true
		cfg.ConsoleHandler = func(grpc.ClientConnInterface, bool, int64) http.Handler { return http.NotFoundHandler() }
		if err := cfg.Validate(); err == nil || !strings.Contains(err.Error(), strconv.Quote(path)) {
			t.Errorf("%q: got %v", path, err)
		}
		cfg.Pprof = false
		cfg.EnableGateway = false
		if err := cfg.Validate(); (err == nil) != slices.Contains(optional, path) {
			t.Errorf("%q without the optional pages: got %v", path, err)
		}
	}
}

// The HTTP server forgets a hijacked connection, so only the node can end its handler.
func TestHandlersEndWithTheNode(t *testing.T) {
	cfg := NewTestConfig(t.TempDir())
	cfg.ListenClientURLs = []string{"http://127.0.0.1:0"}
	cfg.Handlers = namedHandlers("/late")
	var returned atomic.Bool
	cfg.Handlers["/socket"] = func(grpc.ClientConnInterface) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			conn, _, err := http.NewResponseController(w).Hijack()
			if err != nil {
				t.Error(err)
				return
			}
			defer conn.Close()
			fmt.Fprint(conn, "HTTP/1.1 204 No Content\r\n\r\n")
			<-r.Context().Done()
			returned.Store(true)
		})
	}
	n := ready(t, start(t, cfg))
	get(t, n.ClientURLs()[0]+"/socket")
	wantNoError(t, n.Close(), "close")
	if !returned.Load() {
		t.Error("a handler runs after Close")
	}

	// The server may have read a request just before its connection was closed.
	late := httptest.NewRecorder()
	n.front.pages.ServeHTTP(late, httptest.NewRequest(http.MethodGet, "/late", nil))
	if late.Code != http.StatusServiceUnavailable {
		t.Errorf("a request after Close got %d %q", late.Code, late.Body)
	}
}

func TestHandlersInterruptedResponseIsNotComplete(t *testing.T) {
	cfg := NewTestConfig(t.TempDir())
	cfg.ListenClientURLs = []string{"http://127.0.0.1:0"}
	cfg.Handlers = namedHandlers()
	cfg.Handlers["/export"] = func(grpc.ClientConnInterface) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		})
	}
	n := ready(t, start(t, cfg))
	response := must.Get(http.Get(n.ClientURLs()[0] + "/export"))(t)
	defer response.Body.Close()

	// The later steps of Close would race with the handler.
	n.front.host.stop()
	if _, err := io.ReadAll(response.Body); err == nil {
		t.Error("the response looks complete")
	}
}

func TestHandlersWithBugsAreLogged(t *testing.T) {
	core, logs := observer.New(zap.WarnLevel)
	cfg := NewTestConfig(t.TempDir())
	cfg.Logger = zap.New(core)
	cfg.ListenClientURLs = []string{"http://127.0.0.1:0"}
	cfg.Handlers = namedHandlers()
	cfg.Handlers["/nil"] = func(grpc.ClientConnInterface) http.Handler { return nil }
	cfg.Handlers["/panic"] = func(grpc.ClientConnInterface) http.Handler {
		return http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic("bug") })
	}
	if _, err := http.Get(ready(t, start(t, cfg)).ClientURLs()[0] + "/panic"); err == nil {
		t.Error("the client got a response")
	}
	for path := range cfg.Handlers {
		if logs.FilterField(zap.String("path", path)).Len() != 1 {
			t.Errorf("%s: the log has %v", path, logs.All())
		}
	}
}
