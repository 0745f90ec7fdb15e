package gateway

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"runtime/pprof"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/pprof/profile"

	"github.com/coordd/coordd/internal/test/must"
)

// ask sends a GET, or a POST if there is a body.
func ask(ctx context.Context, path, body string) *httptest.ResponseRecorder {
	mux, w, method := http.NewServeMux(), httptest.NewRecorder(), http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	RegisterProfiles(mux)
	mux.ServeHTTP(w, httptest.NewRequestWithContext(ctx, method, root+path, strings.NewReader(body)))
	return w
}

func TestTexts(t *testing.T) {
	address := fmt.Sprintf("%#x", reflect.ValueOf(RegisterProfiles).Pointer())
	symbol := address + " github.com/coordd/coordd/server/gateway.RegisterProfiles\n"
	for _, c := range []struct {
		path, body string
		code       int
		want       string
	}{
		{"", "", 200, `href="./heap?debug=1"`},
		{"goroutine?debug=1", "", 200, "goroutine profile: total"},
		{"goroutine?debug=2", "", 200, "[running]:"},
		{"heap?debug=1&gc=1", "", 200, "heap profile:"},
		{"symbol", "", 200, "num_symbols: 1\n"},
		{"symbol?" + address, "", 200, "num_symbols: 1\n" + symbol},
		{"symbol", address + "+nothing+0+" + address, 200, "num_symbols: 1\n" + symbol + symbol},
		{"symbol", strings.Repeat("1", maxSymbolBytes+1), 400, "too large"},
		{"nothing", "", 404, `no profile "nothing"`},
		{"heap?seconds=0", "", 400, "positive"},
		{"heap?seconds=NaN", "", 400, "positive"},
		{"heap?seconds=1&debug=1", "", 400, "leave out"},
	} {
		w := ask(t.Context(), c.path, c.body)
		if w.Code != c.code || !strings.Contains(w.Body.String(), c.want) {
			t.Errorf("%s: got %d %.300q, want %d %q", c.path, w.Code, w.Body, c.code, c.want)
		}
		h := w.Header()
		if !strings.HasPrefix(h.Get("Content-Type"), "text/") || (h.Get("X-Go-Pprof") == "") != (c.code == 200) {
			t.Errorf("%s: the header is %v", c.path, h)
		}
	}
}

func TestCommandLineHasNoArguments(t *testing.T) {
	if got := ask(t.Context(), "cmdline", "").Body.String(); got != os.Args[0] {
		t.Errorf("got %q", got)
	}
}

// The requests have ended already, so the recordings stop at once.
func TestFiles(t *testing.T) {
	ended, end := context.WithCancel(t.Context())
	end()
	paths := []string{"profile", "profile?seconds=3600"}
	for _, p := range pprof.Profiles() {
		paths = append(paths, p.Name(), p.Name()+"?seconds=3600")
	}
	for _, path := range paths {
		w := ask(ended, path, "")
		if p, err := profile.Parse(w.Body); w.Code != 200 || err != nil || len(p.SampleType) == 0 {
			t.Errorf("%s: %d, %v", path, w.Code, err)
		}
		if h := w.Header(); h.Get("Content-Type") != "application/octet-stream" {
			t.Errorf("%s: the header is %v", path, h)
		}
	}
	if w := ask(ended, "trace?seconds=3600", ""); w.Code != 200 || !strings.HasPrefix(w.Body.String(), "go 1.") {
		t.Errorf("trace: %d %.20q", w.Code, w.Body)
	}

	must.OK(t, pprof.StartCPUProfile(io.Discard))
	defer pprof.StopCPUProfile()
	if w := ask(ended, "profile", ""); w.Code != 500 || w.Header().Get("Content-Disposition") != "" {
		t.Errorf("a second recording: %d %v %q", w.Code, w.Header(), w.Body)
	}
}

func TestDurationOfRecording(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for query, want := range map[string]time.Duration{
			"": time.Minute, "seconds=-1": time.Minute, "seconds=x": time.Minute,
			"seconds=5": 5 * time.Second, "seconds=0.5": time.Second / 2,
		} {
			var begin time.Time
			var got time.Duration
			record(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/?"+query, nil), "test", time.Minute,
				func(io.Writer) error { begin = time.Now(); return nil }, func() { got = time.Since(begin) })
			if got != want {
				t.Errorf("%q: recorded for %v, want %v", query, got, want)
			}
		}
	})
}

func TestChange(t *testing.T) {
	things := pprof.Lookup("things")
	if things == nil {
		things = pprof.NewProfile("things")
	}
	add := func(n int) {
		for range n {
			things.Add(new(int), 0)
		}
	}
	synctest.Test(t, func(t *testing.T) {
		add(10)
		time.AfterFunc(time.Second, func() { add(3) })
		change := must.Get(profile.Parse(ask(t.Context(), "things?seconds=2", "").Body))(t)
		if len(change.Sample) != 1 || change.Sample[0].Value[0] != 3 || change.DurationNanos != int64(2*time.Second) {
			t.Errorf("got %v", change)
		}
	})
}
