package clients

// This file runs the examples for Node.js, Python and Java against answers that a cluster does not give on demand.

import (
	"cmp"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// mockMember returns the URL of a server that grants every lock. It calls answer first, which reports whether it has
// handled the request.
func mockMember(t *testing.T, answer func(w http.ResponseWriter, r *http.Request, body string) bool) string {
	s := newMock(t, answer)
	s.Start()
	return s.URL
}

// newMock returns the server of mockMember before its start.
func newMock(t *testing.T, answer func(w http.ResponseWriter, r *http.Request, body string) bool) *httptest.Server {
	usual := map[string]string{
		"/v3/lease/grant": `{"ID":"1"}`, "/v3/lease/keepalive": `{"result":{"TTL":"1"}}`,
		"/v3/election/campaign": `{"leader":{"rev":"2"}}`, "/v3/election/leader": `{"kv":{}}`,
		"/v3/kv/txn": `{"succeeded":true}`, "/v3/auth/authenticate": `{"token":"t"}`,
	}
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, err := io.ReadAll(r.Body); err == nil && (answer == nil || !answer(w, r, string(body))) {
			_, _ = io.WriteString(w, cmp.Or(usual[r.URL.Path], "{}")) // the example may have ended
		}
	}))
	t.Cleanup(s.Close)
	return s
}

// exampleEnv returns the environment of an example that uses these endpoints.
func exampleEnv(endpoints ...string) []string {
	return append(os.Environ(), "no_proxy=*", "COORDD_ENDPOINTS="+strings.Join(endpoints, ","))
}

func TestPythonLockIsUsedOnce(t *testing.T) {
	t.Parallel()
	program(t, "python3", "python3")
	cmd := command(t, "python3", "-B", "-c", `import lock
held = lock.Lock("a", lock.stop)
for _ in range(2):
    with held:
        print("the body", "runs")`)
	cmd.Env = append(exampleEnv(mockMember(t, nil)), "TTL=600", "PYTHONPATH=../../examples/python")
	out, err := cmd.CombinedOutput()
	if err == nil || strings.Count(string(out), "the body runs") != 1 || !strings.Contains(string(out), "used before") {
		t.Errorf("%v:\n%s", err, out)
	}
}

// TestPortableLockExamples runs all its subtests at once, regardless of -parallel, because they mostly wait.
func TestPortableLockExamples(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	var running sync.WaitGroup
	for name, test := range map[string]func(*testing.T){
		"ReadTheirKey":      examplesReadTheirKey,
		"OutlastOverload":   examplesOutlastOverload,
		"CampaignElsewhere": examplesCampaignElsewhere,
		"LogIn":             examplesLogIn,
		"UseCredentials":    examplesUseCredentials,
		"LogInForRenewals":  examplesLogInForRenewals,
		"FollowTheirFiles":  examplesFollowTheirFiles,
		"RefuseSettings":    examplesRefuseSettings,
	} {
		running.Go(func() { t.Run(name, test) })
	}
	running.Wait()
}

// eachPortable runs a test for each example that has its own code for calls. The test sets the environment.
func eachPortable(t *testing.T, ttl int, test func(t *testing.T, h *holder)) {
	cases := newLockCases(t)
	cases.runPortable("mock", func(h *holder, _ func()) {
		h.lock, h.ttl = "a", ttl
		test(h.t, h)
	})
	cases.finish()
}

// startUntilSet runs the example until a mock has set a flag.
func (h *holder) startUntilSet(flag *atomic.Bool) {
	h.t.Helper()
	h.startUntil(func() error {
		if !flag.Load() {
			return errors.New("the request has not arrived")
		}
		return nil
	})
}

// A member of 0.9.0 answers a transaction without operations from its own data, which may be old.
func examplesReadTheirKey(t *testing.T) {
	eachPortable(t, shortTTL, func(t *testing.T, h *holder) {
		var checked atomic.Bool
		h.env = exampleEnv(mockMember(t, func(_ http.ResponseWriter, r *http.Request, body string) bool {
			if r.URL.Path == "/v3/kv/txn" && !strings.Contains(body, "request_put") {
				if !strings.Contains(strings.ReplaceAll(body, " ", ""), `"request_range":{"key":"YS8x"}`) { // a/1
					t.Errorf("the check does not read the key: %s", body)
				}
				checked.Store(true)
			}
			return false
		}))
		h.startUntilSet(&checked)
	})
}

// Each call meets an overload first. The second attempt of the write finds the cluster full, which ends the example.
func examplesOutlastOverload(t *testing.T) {
	eachPortable(t, longTTL, func(t *testing.T, h *holder) {
		var calls sync.Map
		var full atomic.Bool
		h.env = exampleEnv(mockMember(t, func(w http.ResponseWriter, r *http.Request, _ string) bool {
			switch _, again := calls.LoadOrStore(r.Header.Get("Idempotency-Key"), nil); {
			case !again:
				http.Error(w, `{"message":"too many requests"}`, http.StatusTooManyRequests)
			case r.URL.Path == "/v3/kv/txn":
				full.Store(true)
				http.Error(w, `{"message":"space exceeded","reason":"no_space"}`, http.StatusTooManyRequests)
			default:
				return false
			}
			return true
		}))
		h.startUntilSet(&full)
		if code := h.wait(); code != 1 || !strings.Contains(h.output.String(), "space exceeded") {
			t.Errorf("exit code %d:\n%s", code, h.output)
		}
	})
}

// A waiter does not stay for its TTL with a member that never answers the campaign.
func examplesCampaignElsewhere(t *testing.T) {
	eachPortable(t, longTTL, func(t *testing.T, h *holder) {
		var frozen, written atomic.Bool
		member := func(_ http.ResponseWriter, r *http.Request, _ string) bool {
			if r.URL.Path == "/v3/kv/txn" {
				written.Store(true)
			}
			if r.URL.Path == "/v3/election/campaign" && !frozen.Swap(true) {
				<-r.Context().Done()
				return true
			}
			return false
		}
		h.env = exampleEnv(mockMember(t, member), mockMember(t, member))
		h.startUntilSet(&written)
	})
}
