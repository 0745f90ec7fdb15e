package gateway

// This file recognizes the requests of pages of other origins, and answers them with CORS.

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// The methods and headers that CORS allows.
const (
	corsMethods = "POST, GET, OPTIONS, PUT, DELETE"
	corsHeaders = "accept, content-type, authorization"
	// keysHeaders are the additional ones for /v1/kv/.
	keysHeaders = ", if-match, if-none-match, last-event-id"
)

// origins are the other origins whose pages may use a server.
type origins struct {
	all        bool
	named      []string
	protection *http.CrossOriginProtection // trusts the named origins
}

func newOrigins(list []string) origins {
	o := origins{allowsAll(list), slices.Clone(list), http.NewCrossOriginProtection()}
	for _, origin := range list {
		_ = o.protection.AddTrustedOrigin(origin) // fails for "*" and other texts that are no origin, which no browser sends
	}
	return o
}

// isForeign reports whether a request comes from a page of another origin that is not named.
func (o origins) isForeign(r *http.Request) bool {
	// Check permits every GET, but a GET reads keys, and opens WebSockets.
	post := &http.Request{Method: http.MethodPost, URL: r.URL, Host: r.Host, Header: r.Header}
	return o.protection.Check(post) != nil && !isLibrarySocket(r)
}

// isLibrarySocket reports whether a request opens a WebSocket for a program whose library must send some origin, as
// golang.org/x/net/websocket must. A browser's origin never has a path, not even "/". A browser also sends User-Agent,
// and a page cannot change the headers of a WebSocket. Since a proxy could remove User-Agent, its absence counts only
// for an origin on loopback.
func isLibrarySocket(r *http.Request) bool {
	origin, err := url.Parse(r.Header.Get("Origin"))
	if err != nil || origin.Host == "" || r.Header.Get("Upgrade") == "" || r.Header.Get("Sec-Fetch-Site") != "" {
		return false
	}
	return origin.Path != "" || r.UserAgent() == "" && isLoopback(hostName(origin.Host))
}

// isLink reports whether a browser follows a link or a redirect, for example from a dashboard to the console. The page
// with the link cannot read the response.
func isLink(r *http.Request) bool {
	return r.Method == http.MethodGet && r.Header.Get("Sec-Fetch-Dest") == "document"
}

// setHeaders sets the headers that tell a browser which pages may read the response.
func (o origins) setHeaders(h http.Header, r *http.Request) {
	if !o.all {
		// Over plain HTTP to another machine, a browser does not mark the request for a script or an image as foreign.
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
	}
	if HasCertificate(r) {
		h.Add("Vary", "Origin, Sec-Fetch-Site") // the cache of the browser must not answer a foreign page either
	}
	origin := r.Header.Get("Origin")
	switch {
	case o.all && !HasCertificate(r):
		h.Set("Access-Control-Allow-Origin", "*")
	case slices.Contains(o.named, origin):
		h.Set("Access-Control-Allow-Origin", origin)
		h.Add("Vary", "Origin")
		if HasCertificate(r) {
			h.Set("Access-Control-Allow-Credentials", "true")
		}
	default:
		return
	}
	h.Set("Access-Control-Allow-Methods", corsMethods)
	allowed := corsHeaders
	if strings.HasPrefix(r.URL.Path, "/v1/") {
		allowed += keysHeaders
		h.Set("Access-Control-Expose-Headers", "ETag, Coordd-Revision, Coordd-Time")
	}
	if strings.Contains(strings.ToLower(r.Header.Get("Access-Control-Request-Headers")), "idempotency-key") {
		allowed += ", idempotency-key" // only on request, so that other responses are those of etcd
	}
	h.Set("Access-Control-Allow-Headers", allowed)
}
