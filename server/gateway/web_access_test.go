package gateway

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// request returns a request such as "GET /v1/kv/a" to member.example:2379. header has lines such as "Origin: null".
func request(line string, header ...string) *http.Request {
	method, path, _ := strings.Cut(line, " ")
	r := httptest.NewRequest(method, "http://member.example:2379"+path, nil)
	for _, field := range header {
		name, value, _ := strings.Cut(field, ": ")
		r.Header.Set(name, value)
	}
	return r
}

func withCertificate(r *http.Request) *http.Request {
	r.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{{}}}
	return r
}

// serve returns the response of a server whose only health check is /health.
func serve(a Access, r *http.Request) *httptest.ResponseRecorder {
	served := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("served")) })
	monitoring := http.NewServeMux()
	monitoring.Handle("/health", served)
	w := httptest.NewRecorder()
	a.Wrap(served, monitoring).ServeHTTP(w, r)
	return w
}

// listenerAt is a listener that has only an address.
type listenerAt struct {
	net.Listener
	addr net.Addr
}

func (l listenerAt) Addr() net.Addr { return l.addr }

func TestHostNames(t *testing.T) {
	var (
		loopback  = &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}
		loopback6 = &net.TCPAddr{IP: net.IPv6loopback}
		open      = &net.TCPAddr{IP: net.IPv6unspecified}
		socket    = &net.UnixAddr{Name: "s"}
	)
	always := []string{
		"", "localhost", "LocalHost.:2379", "app.localhost:80", "ip6-localhost", "host.docker.internal:2379",
		"127.0.0.1:2379", "10.0.0.1", "[::1]:2379", "[::1]", "[fe80::1%eth0]:2379", "OWN.example:1",
	}
	others := []string{"other.example:2379", "localhost.other.example", "127.0.0.1.other.example", "otherlocalhost", "a.own.example"}
	for _, x := range []struct {
		listener      net.Addr
		whitelist     []string
		listed, other bool
	}{
		{loopback, nil, false, false},
		{loopback6, nil, false, false},
		{loopback, []string{"Listed.example:443"}, true, false},
		{loopback, []string{"*"}, true, true},
		{open, nil, true, true},
		{open, []string{"listed.example"}, true, false},
		{socket, nil, true, true},
		{socket, []string{"listed.example"}, true, true},
	} {
		access := Access{Hosts: x.whitelist, Names: []string{"own.example"}}
		check := func(host string, want bool) {
			r := request("GET /v1/kv/a").WithContext(ListenerContext(t.Context(), listenerAt{addr: x.listener}))
			r.Host = host
			w := serve(access, r)
			refused := w.Code == http.StatusMisdirectedRequest && strings.Contains(w.Body.String(), "--host-whitelist")
			if want && w.Code != http.StatusOK || !want && !refused {
				t.Errorf("%+v, host %q: %d %s", x, host, w.Code, w.Body)
			}
			r.TLS = &tls.ConnectionState{}
			if w := serve(access, r); w.Code != http.StatusOK {
				t.Errorf("%+v, host %q with TLS: %d", x, host, w.Code)
			}
		}
		check("listed.example", x.listed)
		for _, host := range always {
			check(host, true)
		}
		for _, host := range others {
			check(host, x.other)
		}
	}
}

func TestOrigins(t *testing.T) {
	const (
		named     = "https://named.example"
		other     = "Origin: https://other.example"
		crossSite = "Sec-Fetch-Site: cross-site"
		link      = "Sec-Fetch-Dest: document"
		socket    = "Upgrade: websocket"
		browser   = "User-Agent: Mozilla/5.0"
	)
	// A sender is trusted, or foreign, or follows a link, which is foreign only with a certificate.
	const trusted, foreign, follows = "trusted", "foreign", "follows"
	for _, x := range []struct {
		sender, line string
		header       []string
	}{
		{trusted, "POST /v3/kv/put", nil},
		{trusted, "POST /v3/kv/put", []string{"Origin: http://member.example:2379"}},
		{trusted, "POST /v3/kv/put", []string{"Origin: https://proxy.example", "Sec-Fetch-Site: same-origin"}},
		{trusted, "POST /v3/kv/put", []string{"Origin: " + named, crossSite}},
		{trusted, "GET /v1/kv/a", []string{"Sec-Fetch-Site: none", link}},
		{foreign, "POST /v3/kv/put", []string{other}},
		{foreign, "POST /v3/kv/put", []string{other, crossSite, link}},
		{foreign, "POST /v3/kv/put", []string{"Origin: null"}},
		{foreign, "POST /v3/kv/put", []string{"Origin: http://localhost"}},
		{foreign, "DELETE /v1/kv/a", []string{"Origin: http://member.example:8080", "Sec-Fetch-Site: same-site"}},
		{foreign, "OPTIONS /v1/kv/a", []string{other}},
		{foreign, "HEAD /v1/kv/a", []string{other}},
		{foreign, "GET /v1/kv/a?watch", []string{other}},
		{foreign, "GET /v1/kv/a", []string{crossSite, "Sec-Fetch-Dest: script"}},
		{foreign, "GET /v1/kv/a", []string{crossSite, "Sec-Fetch-Dest: iframe"}},
		{follows, "GET /console/", []string{crossSite, link}},
		{follows, "GET /health", []string{other, crossSite}},

		{trusted, "GET /v3/watch", []string{socket}},
		{trusted, "GET /v3/watch", []string{socket, browser, "Origin: http://member.example:2379"}},
		{trusted, "GET /v3/watch", []string{socket, browser, "Origin: http://localhost/"}},
		{trusted, "GET /v3/watch", []string{socket, "Origin: http://program.example/"}},
		{trusted, "GET /v3/watch", []string{socket, "Origin: http://localhost"}},
		{foreign, "GET /v3/watch", []string{socket, browser, "Origin: http://localhost"}},
		{foreign, "GET /v3/watch", []string{socket, crossSite, "Origin: http://localhost"}},
		{foreign, "GET /v3/watch", []string{socket, "Origin: null"}},
		{foreign, "GET /v3/watch", []string{socket, "Origin: file:///"}},
		{foreign, "GET /v3/watch", []string{socket, other}},
	} {
		check := func(origins []string, r *http.Request, want bool) {
			w := serve(Access{Origins: origins}, r)
			refused := w.Code == http.StatusForbidden && strings.Contains(w.Body.String(), "--cors")
			if want && w.Code != http.StatusOK || !want && !refused {
				t.Errorf("%+v, origins %q, certificate %t: %d %s", x, origins, HasCertificate(r), w.Code, w.Body)
			}
		}
		check([]string{named}, request(x.line, x.header...), x.sender != foreign)
		check([]string{"*"}, request(x.line, x.header...), true)
		check([]string{"*", named}, withCertificate(request(x.line, x.header...)), x.sender == trusted)
	}
}

func TestHeadersForBrowsers(t *testing.T) {
	const named, other = "https://named.example", "https://other.example"
	for _, x := range []struct {
		origins     []string
		origin      string
		certificate bool
		readers     string
	}{
		{nil, other, false, ""},
		{nil, "", false, ""},
		{[]string{named}, named, false, named},
		{[]string{named}, other, false, ""},
		{[]string{"*"}, other, false, "*"},
		{[]string{"*"}, other, true, ""},
		{[]string{"*", named}, named, true, named},
	} {
		for _, line := range []string{"GET /version", "OPTIONS /version", "GET /health"} {
			r := request(line, "Origin: "+x.origin)
			if x.certificate {
				withCertificate(r)
			}
			w := serve(Access{Origins: x.origins}, r)
			want := map[string]string{
				"Access-Control-Allow-Origin":      x.readers,
				"Access-Control-Allow-Methods":     when(x.readers != "", "POST, GET, OPTIONS, PUT, DELETE"),
				"Access-Control-Allow-Headers":     when(x.readers != "", "accept, content-type, authorization"),
				"Access-Control-Allow-Credentials": when(x.readers != "" && x.certificate, "true"),
				"Cross-Origin-Resource-Policy":     when(!allowsAll(x.origins), "same-origin"),
			}
			for name, value := range want {
				if got := w.Header().Get(name); got != value {
					t.Errorf("%s, %+v: %s is %q, want %q", line, x, name, got, value)
				}
			}
			if (x.certificate || x.readers == named) && !strings.Contains(w.Header().Get("Vary"), "Origin") {
				t.Errorf("%s, %+v: a cache may give the response to other origins", line, x)
			}
			if r.Method == http.MethodOptions && w.Body.String() == "served" {
				t.Errorf("%+v: the handler got a preflight", x)
			}
		}
	}
}

// when returns text if the condition holds, and otherwise "".
func when(condition bool, text string) string {
	if condition {
		return text
	}
	return ""
}

func TestCORSAllowsIdempotencyKey(t *testing.T) {
	r := request("OPTIONS /v3/kv/put", "Origin: https://a.example", "Access-Control-Request-Headers: idempotency-key")
	if got := serve(Access{Origins: []string{"*"}}, r).Header().Get("Access-Control-Allow-Headers"); !strings.HasSuffix(got, ", idempotency-key") {
		t.Errorf("allowed: %q", got)
	}
}
