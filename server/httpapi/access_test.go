package httpapi

import (
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// Reads with a certificate are for the member's own pages, for named origins, and for programs.
func TestReadsWithCertificate(t *testing.T) {
	const named = "https://named.example"
	h := newAccess(nil, []string{"*", named}, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	for _, x := range []struct {
		origin, site string
		code         int
		readers      string
	}{
		{"https://other.example", "cross-site", 403, ""},
		{"https://other.example", "", 403, ""},
		{"https://member.example:8443", "same-site", 403, ""},
		{"null", "", 403, ""},
		{"", "cross-site", 403, ""}, // a script, an image or a frame
		{named, "cross-site", 200, named},
		{"", "same-origin", 200, ""},
		{"", "none", 200, ""}, // the address bar
		{"", "", 200, ""},     // no browser
	} {
		for _, line := range []string{"GET /v1/kv/?prefix", "GET /v1/kv/a?watch", "HEAD /v1/kv/a", "OPTIONS /v1/kv/a", "GET /v3/watch", "GET /metrics", "GET /version"} {
			method, path, _ := strings.Cut(line, " ")
			r := httptest.NewRequest(method, "https://member.example"+path, nil)
			r.TLS.PeerCertificates = []*x509.Certificate{{}}
			r.Header.Set("Origin", x.origin)
			r.Header.Set("Sec-Fetch-Site", x.site)
			w := httptest.NewRecorder()
			h.ServeHTTP(w, r)
			if w.Code != x.code || w.Header().Get("Access-Control-Allow-Origin") != x.readers || !strings.Contains(w.Header().Get("Vary"), "Origin") {
				t.Errorf("%s, %+v: %d %v", line, x, w.Code, w.Header())
			}
		}
	}
}
