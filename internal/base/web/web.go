// Package web contains the rules that the HTTP handlers of members and proxies share.
package web

import (
	"fmt"
	"net/http"
	"net/url"
	"strconv"
)

// HasCertificate reports whether the client has sent a certificate.
func HasCertificate(r *http.Request) bool { return r.TLS != nil && len(r.TLS.PeerCertificates) > 0 }

// Origins are the origins whose pages are trusted by name.
type Origins struct{ named *http.CrossOriginProtection }

// NewOrigins returns the origins of a list. "*" names none.
func NewOrigins(list []string) Origins {
	o := Origins{http.NewCrossOriginProtection()}
	for _, origin := range list {
		_ = o.named.AddTrustedOrigin(origin) // fails for "*" and other texts that are no origin, which no browser sends
	}
	return o
}

// Foreign reports whether a request comes from a page of another origin that is not named.
func (o Origins) Foreign(r *http.Request) bool {
	r = r.WithContext(r.Context()) // a shallow copy
	r.Method = http.MethodPost     // Check permits every GET
	return o.named.Check(r) != nil
}

// GuardCertificates returns a handler that refuses foreign requests with a client certificate, and passes
// all others to next. A browser sends the certificate of its user for pages of all origins.
func (o Origins) GuardCertificates(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if HasCertificate(r) {
			w.Header().Add("Vary", "Origin, Sec-Fetch-Site") // the cache of the browser must not answer a foreign page either
			if o.Foreign(r) {
				http.Error(w, "web pages of this origin may not use a client certificate: "+
					"enter the address in the browser, or use a member whose --cors names the origin", http.StatusForbidden)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

// Switch returns the value of a parameter that is true or false. It is false if the parameter is missing,
// and true if its value is empty. With an error, it is false.
func Switch(query url.Values, name string) (on bool, err error) {
	for i, text := range query[name] {
		value := true
		if text != "" {
			if value, err = strconv.ParseBool(text); err != nil {
				return false, fmt.Errorf("parameter %s must be true, false or empty", name)
			}
		}
		if i > 0 && value != on {
			return false, fmt.Errorf("parameter %s is both true and false: send it once", name)
		}
		on = value
	}
	return on, nil
}
