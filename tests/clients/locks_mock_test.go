package clients

// This file runs the examples for Node.js and Python against answers that a cluster does not give on demand.

import (
	"cmp"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
)

// mockMember returns the URL of a server that grants every lock. It calls answer first, which reports whether it has
// handled the request.
func mockMember(t *testing.T, answer func(w http.ResponseWriter, r *http.Request, body string) bool) string {
	usual := map[string]string{
		"/v3/lease/grant": `{"ID":"1"}`, "/v3/lease/keepalive": `{"result":{"TTL":"1"}}`,
		"/v3/election/campaign": `{"leader":{"rev":"2"}}`, "/v3/election/leader": `{"kv":{}}`,
		"/v3/kv/txn": `{"succeeded":true}`,
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, err := io.ReadAll(r.Body); err == nil && (answer == nil || !answer(w, r, string(body))) {
			_, _ = io.WriteString(w, cmp.Or(usual[r.URL.Path], "{}")) // the example may have ended
		}
	}))
	t.Cleanup(s.Close)
	return s.URL
}

// mockEnv returns the environment of an example that uses some mocks.
func mockEnv(endpoints ...string) []string {
	return append(os.Environ(), "no_proxy=*", "COORDD_ENDPOINTS="+strings.Join(endpoints, ","))
}

func TestPythonLockIsUsedOnce(t *testing.T) {
	t.Parallel()
	program(t, "python3", "python3")
	cmd := command(t, "python3", "-B", "-c", `import lock
held = lock.Lock("a", lock.stop)
for _ in range(2):
    with held:
        print("the body runs")`)
	cmd.Env = append(mockEnv(mockMember(t, nil)), "TTL=600", "PYTHONPATH=../../examples/python")
	out, err := cmd.CombinedOutput()
	if err == nil || strings.Count(string(out), "the body runs") != 1 || !strings.Contains(string(out), "used before") {
		t.Errorf("%v:\n%s", err, out)
	}
}
