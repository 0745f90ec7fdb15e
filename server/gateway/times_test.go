package gateway_test

import (
	"bufio"
	"io"
	"strings"
	"testing"
	"time"
)

func TestTimes(t *testing.T) {
	base := start(t, nil)
	url := base + "/v1/kv/"
	for do(t, "GET", url+"?prefix&at=now", "").StatusCode != 200 { // a new cluster may not have its format level yet
	}
	do(t, "PUT", url+"a", "1")
	do(t, "PUT", url+"b", "2")
	soon := time.Now().Add(30 * time.Second).In(time.FixedZone("", 3600)).Format(time.RFC3339) // with a + that becomes a space
	for query, want := range map[string]string{
		"?prefix&at=1h+ago":          `{"revision":1,"keys":[]}`,
		"?prefix&limit=1&at=" + soon: `"next":"/v1/kv/?after=a&limit=1&prefix=&revision=3"`,
		"?prefix&times":              `"version":1,"time":"20`,
		"a?at=1h&revision=2":         "exclude each other",
		"a?since=1h":                 "use since with watch",
		"a?watch&at=1h":              "use since with watch",
		"a?at=soon":                  "parameter at: it must be a time",
	} {
		if body, _ := io.ReadAll(do(t, "GET", url+query, "").Body); !strings.Contains(string(body), want) {
			t.Errorf("%s: got %s, want %s", query, body, want)
		}
	}
	if h := do(t, "GET", url+"a?times&at="+soon, "").Header; h.Get("Coordd-Revision") != "3" || !strings.HasSuffix(h.Get("Coordd-Time"), "Z") {
		t.Errorf("headers %v", h)
	}
	e := events{t, bufio.NewReader(do(t, "GET", url+"a?watch&times&since=1h", "").Body)}
	e.next()
	if got := e.next(); !strings.Contains(got, `"revision":2,"created":2,"version":1,"time":"20`) {
		t.Errorf("event %q", got)
	}
	do(t, "POST", base+"/v3/kv/compaction", `{"revision": 3}`)
	resp := do(t, "GET", url+"a?at=1h", "")
	if body, _ := io.ReadAll(resp.Body); resp.StatusCode != 410 || !strings.Contains(string(body), `"reason":"compacted"`) {
		t.Errorf("after a compaction: %d %s", resp.StatusCode, body)
	}
}
