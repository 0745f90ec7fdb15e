package gateway_test

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/embed"
)

// do sends a request. headers are names and values.
func do(t *testing.T, method, url, body string, headers ...string) *http.Response {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	t.Cleanup(cancel)
	r, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		if headers[i+1] != "" {
			r.Header.Set(headers[i], headers[i+1])
		}
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = resp.Body.Close() })
	return resp
}

// A client resolves the path of the next page, which must keep the dots of a prefix.
func TestNextPageKeepsDots(t *testing.T) {
	url := start(t, nil) + "/v1/kv/"
	for _, prefix := range []string{"app/.", "app/../", ".."} {
		do(t, "PUT", url+prefix+"a", "")
		do(t, "PUT", url+prefix+"b", "")
		resp := do(t, "GET", url+prefix+"?prefix&limit=1", "")
		var page struct{ Next string }
		if err := json.NewDecoder(resp.Body).Decode(&page); err != nil || page.Next == "" {
			t.Fatalf("%s: got no next page, %v", prefix, err)
		}
		if next, err := resp.Request.URL.Parse(page.Next); err != nil || next.Path != "/v1/kv/"+prefix ||
			strings.Contains(page.Next, "%2E") { // browsers resolve escaped dots, too
			t.Errorf("%s: the next page is %v, %v", prefix, next, err)
		}
	}
}

// A session with all methods. The revision of an empty store is 1.
func TestKeys(t *testing.T) {
	url := start(t, nil) + "/v1/kv/"
	for _, x := range []struct {
		method, path, body string
		header             [2]string
		code               int
		want               string // complete if it ends with a line break, otherwise a part
		tag                string
	}{
		{"PUT", "app/a", "one", [2]string{}, 200, "{\"revision\":2}\n", `"2"`},
		{"GET", "app/a", "", [2]string{}, 200, "one", `"2"`},
		{"GET", "app/a", "", [2]string{"If-None-Match", `W/"7", "2"`}, 304, "", `"2"`},
		{"GET", "app/b", "", [2]string{}, 404, `{"error":"etcdserver: key not found","code":3,"message":"etcdserver: key not found"}` + "\n", ""},
		{"PUT", "app/a", "two", [2]string{"If-Match", `"9"`}, 412, "another revision", ""},
		{"PUT", "app/a", "two", [2]string{"If-Match", `W/"2"`}, 200, "{\"revision\":3}\n", `"3"`},
		{"PUT", "app/a", "x", [2]string{"If-None-Match", "*"}, 412, "the key exists already", ""},
		{"PUT", "app/b", "x", [2]string{"If-Match", "*"}, 412, "the key does not exist", ""},
		{"PUT", "app/b", `{"x":1}`, [2]string{"Content-Type", "application/json; charset=utf-8"}, 200, "{\"revision\":4}\n", `"4"`},
		{"PUT", "app/b", `{"x":`, [2]string{"Content-Type", "application/json"}, 400, "not valid JSON", ""},
		{"PUT", "app/b", "end", [2]string{"Content-Range", "bytes 3-5/6"}, 400, "send the whole value", ""},
		{"GET", "app/?prefix", "", [2]string{}, 200, `{"revision":4,"keys":[{"key":"app/a","value":"two","revision":3,"created":2,"version":2},{"key":"app/b","value":"{\"x\":1}","revision":4,"created":4,"version":1}]}` + "\n", ""},
		{"GET", "app/?prefix&limit=1&keys", "", [2]string{}, 200, `{"revision":4,"keys":[{"key":"app/a","revision":3,"created":2,"version":2}],"next":"/v1/kv/app/?after=app%2Fa&keys=&limit=1&prefix=&revision=4"}` + "\n", ""},
		{"GET", "app/?after=app%2Fa&keys=&limit=1&prefix=&revision=4", "", [2]string{}, 200, `{"revision":4,"keys":[{"key":"app/b","revision":4,"created":4,"version":1}]}` + "\n", ""},
		{"GET", "app/a?revision=2&serializable", "", [2]string{}, 200, "one", `"2"`},
		{"DELETE", "app?prefix=false", "", [2]string{}, 200, `"deleted":0`, ""},
		{"DELETE", "app?prefix=no", "", [2]string{}, 400, "must be true, false or empty", ""},
		{"DELETE", "app?prefix&prefix=0", "", [2]string{}, 400, "both true and false", ""},
		{"GET", "?prefix=false", "", [2]string{}, 400, "key is not provided", ""},
		{"GET", "app/a?prefix=0&watch=false&serializable=false", "", [2]string{}, 200, "two", `"3"`},
		{"GET", "app/?prefix=true&keys=False", "", [2]string{}, 200, `"value":"two"`, ""},
		{"GET", "app/a?revision=99", "", [2]string{}, 400, "future revision", ""},
		{"GET", "app/?after=aa&prefix", "", [2]string{}, 400, "must begin with the key in the path", ""},
		{"HEAD", "app/a?watch", "", [2]string{}, 400, "", ""},
		{"PUT", "/a//b/../%ff%2F%00?lease=5", "", [2]string{}, 404, "lease not found", ""},
		{"PUT", "/a//b/../%ff%2F%00", "\xff", [2]string{}, 200, "{\"revision\":5}\n", `"5"`},
		{"GET", "/a//b/?prefix", "", [2]string{}, 200, `{"revision":5,"keys":[{"key_base64":"L2EvL2IvLi4v/y8A","value_base64":"/w==","revision":5,"created":5,"version":1}]}` + "\n", ""},
		{"GET", "?prefix&keys", "", [2]string{}, 200, `"key":"app/b"`, ""},
		{"DELETE", "app/a", "", [2]string{"If-Match", `"2"`}, 412, "another revision", ""},
		{"DELETE", "app/?prefix", "", [2]string{"If-Match", `"2"`}, 400, "not for a prefix", ""},
		{"DELETE", "?prefix", "", [2]string{}, 400, "the prefix is empty", ""},
		{"DELETE", "app/?prefx", "", [2]string{}, 400, `unknown parameter \"prefx\": DELETE has prefix`, ""},
		{"DELETE", "app/?prefix", "", [2]string{}, 200, "{\"revision\":6,\"deleted\":2}\n", ""},
		{"DELETE", "app/a", "", [2]string{}, 200, "{\"revision\":6,\"deleted\":0}\n", ""},
		{"GET", "", "", [2]string{}, 400, "key is not provided", ""},
		{"GET", "a?prefix&limit=-1", "", [2]string{}, 400, "must not be negative", ""},
		{"GET", "a?%zz", "", [2]string{}, 400, "not encoded correctly", ""},
		{"PUT", "a", "", [2]string{"If-Match", "x"}, 400, "must be a revision", ""},
		{"POST", "a", "", [2]string{}, 405, "use GET, PUT or DELETE", ""},
	} {
		resp := do(t, x.method, url+x.path, x.body, x.header[:]...)
		data, err := io.ReadAll(resp.Body)
		got := string(data)
		if err != nil || resp.StatusCode != x.code || !strings.Contains(got, x.want) || strings.HasSuffix(x.want, "\n") && got != x.want || resp.Header.Get("ETag") != x.tag {
			t.Errorf("%s %s: %d %q with tag %s, %v; want %d %q %s", x.method, x.path, resp.StatusCode, got, resp.Header.Get("ETag"), err, x.code, x.want, x.tag)
		}
	}
	do(t, "PUT", strings.Replace(url, "/kv/", "%2F%6Bv/", 1)+"encoded", "")
	if code := do(t, "GET", url+"encoded", "").StatusCode; code != http.StatusOK {
		t.Errorf("a key whose path was encoded more than necessary: %d", code)
	}
}

// Without a valid token, the error says how to get one. curl sends a password in another form.
func TestKeysNeedToken(t *testing.T) {
	url := start(t, nil)
	do(t, "POST", url+"/v3/auth/user/add", `{"name":"root","password":"secret"}`)
	do(t, "POST", url+"/v3/auth/role/add", `{"name":"root"}`)
	do(t, "POST", url+"/v3/auth/user/grant", `{"user":"root","role":"root"}`)
	do(t, "POST", url+"/v3/auth/enable", "{}")
	for _, header := range []string{"", "Basic cm9vdDpzZWNyZXQ=", "Bearer x"} {
		resp := do(t, "GET", url+"/v1/kv/a", "", "Authorization", header)
		if text, err := io.ReadAll(resp.Body); err != nil || resp.StatusCode != http.StatusUnauthorized || !strings.Contains(string(text), "/v3/auth/authenticate returns one") {
			t.Errorf("%q: %s, %s, %v", header, resp.Status, text, err)
		}
	}
}

// Browsers must not take a value for a page.
func TestValueTypes(t *testing.T) {
	url := start(t, nil) + "/v1/kv/k"
	for value, want := range map[string]string{
		"<html><script>": "text/plain; charset=utf-8", `{"a":[]}`: "application/json", "[1]": "application/json", "{": "text/plain; charset=utf-8",
		"5": "text/plain; charset=utf-8", "": "text/plain; charset=utf-8", "\xff": "application/octet-stream",
	} {
		do(t, "PUT", url, value)
		for _, method := range []string{"GET", "HEAD"} {
			h := do(t, method, url, "").Header
			if h.Get("Content-Type") != want || h.Get("X-Content-Type-Options") != "nosniff" {
				t.Errorf("%s %q: %v", method, value, h)
			}
		}
	}
}

// events reads a stream of events.
type events struct {
	t *testing.T
	*bufio.Reader
}

// next returns the lines of the next event.
func (e events) next() string {
	e.t.Helper()
	var text strings.Builder
	for {
		line, err := e.ReadString('\n')
		if err != nil {
			e.t.Fatal(err)
		}
		if line == "\n" {
			return text.String()
		}
		text.WriteString(line)
	}
}

func TestEvents(t *testing.T) {
	base := start(t, nil)
	url := base + "/v1/kv/app/"
	do(t, "PUT", url+"a", "1") // revision 2
	resp := do(t, "GET", url+"?prefix&watch", "")
	if got := resp.Header.Get("Content-Type"); got != "text/event-stream" {
		t.Errorf("content type %s", got)
	}
	e := events{t, bufio.NewReader(resp.Body)}
	if got := e.next(); got != "id: 2\n" {
		t.Errorf("begin: %q", got)
	}
	do(t, "PUT", url+"a", "two\nlines")
	if got := e.next(); got != "id: 3\nevent: put\ndata: {\"key\":\"app/a\",\"value\":\"two\\nlines\",\"revision\":3,\"created\":2,\"version\":2}\n" {
		t.Errorf("put: %q", got)
	}
	do(t, "PUT", url+"b", "2")
	do(t, "DELETE", url+"?prefix", "") // two events with revision 5

	// The first id is the one before the first event, for a client that loses the connection before that.
	for _, x := range []struct{ parameter, id, want string }{{"&revision=3", "", "2"}, {"&revision=3", "3", "3"}, {"&revision=100", "", "99"}, {"&revision=1", "", "0"}} {
		begin := events{t, bufio.NewReader(do(t, "GET", url+"?prefix&watch"+x.parameter, "", "Last-Event-ID", x.id).Body)}
		if got := begin.next(); got != "id: "+x.want+"\n" {
			t.Errorf("begin with %s after %q: %q, want %s", x.parameter, x.id, got, x.want)
		}
	}

	// A client that has lost the connection continues after the last id.
	again := events{t, bufio.NewReader(do(t, "GET", url+"?prefix&watch", "", "Last-Event-ID", "3").Body)}
	for _, e := range []events{e, again} {
		if e == again {
			e.next()
		}
		for _, want := range []string{
			"id: 4\nevent: put\ndata: {\"key\":\"app/b\",\"value\":\"2\",\"revision\":4,\"created\":4,\"version\":1}\n",
			"event: delete\ndata: {\"key\":\"app/a\",\"revision\":5}\n",
			"id: 5\nevent: delete\ndata: {\"key\":\"app/b\",\"revision\":5}\n",
		} {
			if got := e.next(); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	}
	if code, body := post(t, base+"/v3/kv/compaction", `{"revision":5}`); code != http.StatusOK {
		t.Fatal(body)
	}
	for _, x := range []struct {
		path, id string
		want     int
	}{
		{"?prefix&watch&revision=4", "", http.StatusGone}, {"a?watch&revision=100", "", http.StatusOK},
		{"a?watch", "1", http.StatusGone}, {"a?watch", "x", http.StatusBadRequest}, {"a?watch&revision=x", "", http.StatusBadRequest},
	} {
		if got := do(t, "GET", url+x.path, "", "Last-Event-ID", x.id).StatusCode; got != x.want {
			t.Errorf("%s with id %q: %d, want %d", x.path, x.id, got, x.want)
		}
	}
}

// A client that watches quiet keys learns new revisions, so that a compaction does not reach its last id.
func TestIDOfQuietEvents(t *testing.T) {
	url := start(t, func(c *embed.Config) { c.WatchProgressInterval = 100 * time.Millisecond }) + "/v1/kv/"
	quiet := events{t, bufio.NewReader(do(t, "GET", url+"quiet?watch", "").Body)}
	do(t, "PUT", url+"other", "")
	for quiet.next() != "id: 2\n" {
	}
}

// Browsers may send the headers of this API from pages of other origins.
func TestKeysFromBrowser(t *testing.T) {
	url := start(t, func(c *embed.Config) { c.CORS = []string{"http://a.example"} })
	h := do(t, "OPTIONS", url+"/v1/kv/k", "", "Origin", "http://a.example").Header
	if !strings.Contains(h.Get("Access-Control-Allow-Headers"), "if-match") || h.Get("Access-Control-Expose-Headers") != "ETag, Coordd-Revision, Coordd-Time" {
		t.Errorf("%v", h)
	}
	for origin, want := range map[string]int{"http://a.example": 200, "http://b.example": 403, "": 200} {
		if got := do(t, "POST", url+"/v3/kv/put", `{"key":"aw=="}`, "Origin", origin).StatusCode; got != want {
			t.Errorf("origin %q: %d, want %d", origin, got, want)
		}
	}
}
