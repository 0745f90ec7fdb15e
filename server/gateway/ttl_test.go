package gateway_test

import (
	"bufio"
	"io"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

func TestTTL(t *testing.T) {
	testenv.SkipLong(t)
	base := start(t, nil)
	url := base + "/v1/kv/"
	for query, want := range map[string]string{"0": "must be positive", "-1": "must be positive", "5&lease=7": "cannot be combined", "soon": "parameter ttl", "": "parameter ttl"} {
		resp := do(t, "PUT", url+"k?ttl="+query, "v")
		if body, _ := io.ReadAll(resp.Body); resp.StatusCode != 400 || !strings.Contains(string(body), want) {
			t.Errorf("ttl=%s: %d %s", query, resp.StatusCode, body)
		}
	}
	for { // a new cluster may not have its format level yet; the member waits before it says so
		resp := do(t, "PUT", url+"long?ttl=1h", "v", "If-None-Match", "*")
		if body, _ := io.ReadAll(resp.Body); !strings.Contains(string(body), "format level") {
			break
		}
	}
	do(t, "DELETE", url+"long", "")
	do(t, "POST", base+"/v3/kv/put", `{"key": "aw==", "ttl_seconds": 1}`)
	e := events{t, bufio.NewReader(do(t, "GET", url+"?prefix&watch&revision=2", "").Body)}
	e.next()
	for _, want := range []string{`"lease":"`, `data: {"key":"long","revision":3}`, `"lease":"`, `data: {"key":"k","revision":5,"expired":true}`} {
		if got := e.next(); !strings.Contains(got, want) {
			t.Errorf("event %q, want %s", got, want)
		}
	}
}
