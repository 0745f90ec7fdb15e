package embed

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/coordd/coordd/internal/test/must"
)

// The settings decide which handler serves /console/, whether / leads a browser there, and whether there is an
// OpenAPI file.
func TestConsole(t *testing.T) {
	text := func(s string) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, s) })
	}
	for _, test := range []struct {
		want   string
		change func(*Config)
	}{
		{"read-only: false", func(*Config) {}},
		{"read-only: true", func(c *Config) { c.Console = "read-only" }},
		{"not found", func(c *Config) { c.Console = "disabled" }},
		{"not found", func(c *Config) { c.ConsoleHandler = nil }},
		{"not found", func(c *Config) { c.EnableGateway = false }},
		{"own", func(c *Config) {
			c.Handlers = map[string]func(grpc.ClientConnInterface) http.Handler{
				"/console/": func(grpc.ClientConnInterface) http.Handler { return text("own") },
			}
		}},
	} {
		cfg := NewTestConfig(t.TempDir())
		cfg.ListenClientURLs = []string{"http://127.0.0.1:0"}
		cfg.ConsoleHandler = func(_ grpc.ClientConnInterface, readOnly bool, _ int64) http.Handler {
			return text(fmt.Sprint("read-only: ", readOnly))
		}
		test.change(cfg)
		url := ready(t, start(t, cfg)).ClientURLs()[0]
		if code, body := get(t, url+"/console/"); !strings.Contains(body, test.want) {
			t.Errorf("%d %q, want %q", code, body, test.want)
		}
		const browser = "text/html,application/xhtml+xml,*/*;q=0.8"
		for accept, want := range map[string]string{browser: test.want, "*/*": "not found"} {
			r := must.Get(http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil))(t)
			r.Header.Set("Accept", accept)
			r.Close = true
			resp := must.Get(http.DefaultClient.Do(r))(t)
			if body := string(must.Get(io.ReadAll(resp.Body))(t)); !strings.Contains(body, want) {
				t.Errorf("/ with Accept %s: %q, want %q", accept, body, want)
			}
			must.OK(t, resp.Body.Close())
		}
		if code, body := get(t, url+"/openapi.json"); strings.Contains(body, `"url": "/"`) != cfg.EnableGateway {
			t.Errorf("/openapi.json with EnableGateway %v: %d %.300s", cfg.EnableGateway, code, body)
		}
	}
	cfg := NewTestConfig(t.TempDir())
	cfg.Console = "off"
	if err := cfg.Validate(); err == nil || !strings.Contains(err.Error(), "disabled") {
		t.Errorf("an unknown mode: %v", err)
	}
}
