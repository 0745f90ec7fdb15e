package console

import (
	"crypto/rand"
	"crypto/subtle"
	"net"
	"net/http"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/server/gateway"
)

// errSecret is the error of a request without the secret of a local console.
var errSecret = status.Error(codes.PermissionDenied, "this address lacks the secret: open the whole address that coordd console has printed")

// errLogin is the error of a login at a local console, which never uses the credentials of a request.
var errLogin = status.Error(codes.FailedPrecondition, "the credentials of coordd console are missing or have ended: start it again with valid ones")

// Local returns the handler for a listener on loopback, and the address for the browser. cfg.Conn must add
// the credentials to all calls.
//
// Every local user can connect to the listener. So the routes need a secret, which is in the fragment of
// the address. The page sends it in a header. A cookie would also go to all other ports of the host.
func Local(cfg Config, listener net.Addr) (h http.Handler, address string) {
	cfg.local = true
	console, secret := newHandler(cfg), rand.Text()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case !isLoopback(r.Host): // a foreign page whose name now resolves to this machine
			http.Error(w, "open the address that coordd console has printed", http.StatusMisdirectedRequest)
		case !strings.HasPrefix(r.URL.Path, pagePath):
			http.Redirect(w, r, pagePath, http.StatusFound)
		case strings.HasPrefix(r.URL.Path, apiPath) &&
			subtle.ConstantTimeCompare([]byte(r.Header.Get("Coordd-Secret")), []byte(secret)) != 1:
			gateway.Refuse(w, errSecret)
		case r.URL.Path == apiPath+"v3/auth/authenticate":
			gateway.Refuse(w, errLogin)
		default:
			r = r.Clone(r.Context())
			r.Header.Del("Authorization")
			console.ServeHTTP(w, r)
		}
	}), "http://" + listener.String() + pagePath + "#secret=" + secret
}

// isLoopback reports whether the header Host names this machine. Any port may follow, for tunnels.
func isLoopback(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}
