package httpapi

import (
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/coordd/coordd/internal/base/web"
)

// The methods and headers that CORS allows.
const (
	corsMethods = "POST, GET, OPTIONS, PUT, DELETE"
	corsHeaders = "accept, content-type, authorization"
	// keysHeaders are the additional ones for /v1/kv/.
	keysHeaders = ", if-match, if-none-match, last-event-id"
)

// access is a handler that applies the rules of the package comment before it calls next.
type access struct {
	// hosts are the allowed hosts in lower case. If it is nil, all are allowed.
	hosts   []string
	named   []string // origins; nil or "*" allows all without client certificates
	trusted web.Origins
	next    http.Handler
}

// newAccess returns the handler. A list that is nil or contains "*" allows everything.
func newAccess(hosts, origins []string, next http.Handler) http.Handler {
	a := &access{next: next, named: slices.Clone(origins), trusted: web.NewOrigins(origins)}
	if !allowsAll(hosts) {
		a.hosts = make([]string, 0, len(hosts))
		for _, h := range hosts {
			a.hosts = append(a.hosts, strings.ToLower(hostName(h)))
		}
	}
	return a.trusted.GuardCertificates(a)
}

func allowsAll(list []string) bool { return list == nil || slices.Contains(list, "*") }

// ServeHTTP implements http.Handler.
func (a *access) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if host := hostName(r.Host); r.TLS == nil && a.hosts != nil && !slices.Contains(a.hosts, strings.ToLower(host)) {
		http.Error(w, fmt.Sprintf("host name %q is not allowed: add it to --host-whitelist, or use another name of this member", host), http.StatusMisdirectedRequest)
		return
	}
	if !allowsAll(a.named) && mayChange(r) && a.trusted.Foreign(r) {
		http.Error(w, "requests from web pages of this origin are not allowed: add it to --cors", http.StatusForbidden)
		return
	}
	a.cors(w.Header(), r)
	if r.Method == http.MethodOptions {
		w.WriteHeader(http.StatusOK)
		return
	}
	a.next.ServeHTTP(w, r)
}

// mayChange reports whether a request may change something. A WebSocket connection begins with GET, but can
// change everything.
func mayChange(r *http.Request) bool {
	reads := r.Method == http.MethodGet || r.Method == http.MethodHead || r.Method == http.MethodOptions
	return !reads || r.Header.Get("Upgrade") != ""
}

// cors adds the headers that allow pages of the origin to read the response.
func (a *access) cors(h http.Header, r *http.Request) {
	origin := r.Header.Get("Origin")
	switch {
	case allowsAll(a.named) && !web.HasCertificate(r):
		h.Set("Access-Control-Allow-Origin", "*")
	case slices.Contains(a.named, origin):
		h.Set("Access-Control-Allow-Origin", origin)
		h.Add("Vary", "Origin")
		if web.HasCertificate(r) {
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

// hostName returns a host without its port and without the brackets of an IPv6 address.
func hostName(host string) string {
	if h, _, err := net.SplitHostPort(host); err == nil {
		return h
	}
	return strings.Trim(host, "[]")
}
