package clients

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

// tryAll is a script that uses the member at a URL in each way that a page has. It sets window.worked to the ways that
// got a response. Its writes create the keys "post", "put" and "socket".
const tryAll = `window.tried ??= (async (url) => {
	const put = (key) => JSON.stringify({key: btoa(key), value: btoa("page")});
	const message = (source, type) => new Promise((resolve) => {
		source.addEventListener(type, () => resolve(true));
		source.addEventListener("error", () => resolve(false));
	}).finally(() => source.close());
	await fetch(url + "/v3/kv/put", {method: "POST", mode: "no-cors", body: put("post")}).catch(() => {});
	const ways = {
		get: () => fetch(url + "/v1/kv/password").then((r) => r.ok),
		put: () => fetch(url + "/v1/kv/put", {method: "PUT", body: "page"}).then((r) => r.ok),
		embed: () => fetch(url + "/debug/pprof/cmdline", {mode: "no-cors"}).then((r) => r.ok || r.type === "opaque"),
		events: () => message(new EventSource(url + "/v1/kv/password?watch&revision=1"), "put"),
		socket: () => {
			const socket = new WebSocket(url.replace("http", "ws") + "/v3/kv/put");
			socket.onopen = () => socket.send(put("socket"));
			return message(socket, "message");
		},
	};
	const worked = [];
	for (const [name, way] of Object.entries(ways)) {
		if (await way().catch(() => false)) worked.push(name);
	}
	window.worked = worked.join();
})(%s)`

// TestWebPages shows in Chromium that a page of another site can use a member only if the member's flags allow that.
func TestWebPages(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	browser := startChromium(t)
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<p>site") }))
	t.Cleanup(site.Close)
	origin := withHost(site.URL, "site.test")
	const everything = "get,put,embed,events,socket"
	for _, x := range []struct {
		name, flags string
		// page is the origin of the page. If it is empty, the page has the origin of the member, as after DNS rebinding.
		page, memberHost, worked string
	}{
		{"other site", "", origin, "127.0.0.1", ""},
		{"other port", "", site.URL, "127.0.0.1", ""},
		{"page on localhost", "", withHost(site.URL, "localhost"), "localhost", ""},
		// Browsers send no Sec-Fetch-Site to such a name.
		{"member with a name", "--host-whitelist=member.test", origin, "member.test", ""},
		{"rebinding", "", "", "site.test", ""},
		{"named origin", "--cors=" + origin, origin, "127.0.0.1", "get,put,events,socket"},
		{"all origins", "--cors=*", origin, "127.0.0.1", everything},
		{"listed name", "--host-whitelist=site.test", "", "site.test", everything},
	} {
		t.Run(x.name, func(t *testing.T) {
			c := cluster.New(t, 1, strings.Fields("--unsafe-no-fsync --enable-pprof "+x.flags)...)
			s := newStore(t, c)
			s.put("password", "hidden")
			member := withHost(c.Members[0].ClientURL, x.memberHost)
			b := newTab(t, browser, "about:blank")
			b.tolerant.Store(true)
			b.visit(cmp.Or(x.page, member) + "/health")
			b.until(tryAll, member)
			b.until("window.worked !== undefined")
			b.until("document.body.textContent = `worked: ${worked}.`")
			b.see("body", "worked: "+x.worked+".")
			written := "page"
			if x.worked == "" {
				written = "missing"
			}
			for _, key := range []string{"post", "put", "socket"} {
				s.expect(key, written)
			}
		})
	}
	t.Run("link to the console", func(t *testing.T) {
		member := cluster.New(t, 1, "--unsafe-no-fsync").Members[0].ClientURL
		b := newTab(t, browser, origin)
		b.until("setTimeout(() => location.href = %s), true", member)
		b.see("h1", "Overview")
	})
}

// withHost returns a URL of 127.0.0.1 with another host.
func withHost(url, host string) string { return strings.Replace(url, "127.0.0.1", host, 1) }
