package embed

import (
	"context"
	"crypto/tls"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/secret"
)

// visitor calls one address with one kind of credentials. It trusts every server, so that only the
// member can refuse.
type visitor struct {
	url  string
	web  *http.Client
	conn *grpc.ClientConn
}

// visit returns a visitor. Without a certificate, it uses no TLS.
func visit(t *testing.T, url string, cert *tls.Certificate) visitor {
	_, address, _ := strings.Cut(url, "://")
	cfg := &tls.Config{InsecureSkipVerify: true, GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return cert, nil }}
	url, creds := "https://"+address, credentials.NewTLS(cfg)
	if cert == nil {
		url, creds = "http://"+address, insecure.NewCredentials()
	}
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(creds), grpc.WithNoProxy())
	wantNoError(t, err, address)
	t.Cleanup(func() { conn.Close() })
	return visitor{url, &http.Client{Transport: &http.Transport{TLSClientConfig: cfg, DisableKeepAlives: true}}, conn}
}

// stream is an open call. Each read returns its next part.
type stream func() (string, error)

func (v visitor) request(ctx context.Context, method, path, body string) (code int, _ stream) {
	r, _ := http.NewRequestWithContext(ctx, method, v.url+path, strings.NewReader(body))
	resp, err := v.web.Do(r)
	if err != nil {
		return 0, func() (string, error) { return "", err }
	}
	return resp.StatusCode, func() (string, error) { // ctx closes the body
		part := make([]byte, 4096)
		n, err := resp.Body.Read(part)
		return string(part[:n]), err
	}
}

// watches opens a watch of the key "job" from its first revision on each interface.
func (v visitor) watches(ctx context.Context) map[string]stream {
	const create = `{"create_request": {"key": "am9i", "start_revision": 1}}`
	all := map[string]stream{}
	_, all["events"] = v.request(ctx, "GET", "/v1/kv/job?watch&revision=1", "")
	_, all["json-watch"] = v.request(ctx, "POST", "/v3/watch", create)
	if socket, _, err := websocket.Dial(ctx, v.url+"/v3/watch", &websocket.DialOptions{HTTPClient: v.web}); err == nil {
		context.AfterFunc(ctx, func() { _ = socket.CloseNow() })
		_ = socket.Write(ctx, websocket.MessageText, []byte(create))
		all["socket"] = func() (string, error) {
			_, part, err := socket.Read(ctx)
			return string(part), err
		}
	}
	if w, err := services.NewWatchClient(v.conn).Watch(ctx); err == nil {
		_ = w.Send(&rpcpb.WatchRequest{RequestUnion: &rpcpb.WatchRequest_CreateRequest{
			CreateRequest: &rpcpb.WatchCreateRequest{Key: []byte("job"), StartRevision: 1},
		}})
		all["grpc-watch"] = func() (string, error) {
			part, err := w.Recv()
			return part.String(), err
		}
	}
	return all
}

// delivers reports whether the value "precious" arrives before the stream ends.
func (s stream) delivers() bool {
	for text := ""; ; {
		part, err := s()
		if text += part; strings.Contains(text, "precious") || strings.Contains(text, "cHJlY2lvdXM") {
			return true
		}
		if err != nil || strings.Contains(text, "canceled") {
			return false
		}
	}
}

// reaches returns the interfaces that serve the visitor.
func (v visitor) reaches(ctx context.Context) string {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var served []string
	note := func(name string, works bool) {
		if works {
			served = append(served, name)
		}
	}
	streams := v.watches(ctx)
	_, streams["keys"] = v.request(ctx, "GET", "/v1/kv/job", "")
	_, streams["json"] = v.request(ctx, "POST", "/v3/kv/range", `{"key": "am9i"}`)
	for name, s := range streams {
		note(name, s.delivers())
	}
	code, _ := v.request(ctx, "POST", "/v3/lock/lock", `{"name": "bG9jaw==", "lease": 7}`)
	note("lock", code == http.StatusOK)
	code, _ = v.request(ctx, "GET", "/console/", "")
	note("console", code == http.StatusOK)
	code, _ = v.request(ctx, "GET", "/metrics", "")
	note("metrics", code == http.StatusOK)
	_, err := services.NewKVClient(v.conn).Put(ctx, &rpcpb.PutRequest{Key: []byte("other")})
	note("grpc", err == nil)
	note("peer", v.isMember(ctx))
	slices.Sort(served)
	return strings.Join(served, " ")
}

func (v visitor) isMember(ctx context.Context) bool {
	_, err := services.NewPeerClient(v.conn).Found(ctx, &peerpb.FoundRequest{})
	return status.Code(err) != codes.Unavailable && status.Code(err) != codes.Unimplemented
}

func issued(t *testing.T, secrets []byte, claim secret.Claim) *tls.Certificate {
	pair, err := setOf(t, secrets).Client(claim)
	wantNoError(t, err, claim)
	cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
	wantNoError(t, err, claim)
	return &cert
}

// holders returns the certificate that a holder of the secret has for a port.
func holders(t *testing.T, secrets []byte, port secret.Port) *tls.Certificate {
	cfg := new(tls.Config)
	(&secret.Dialer{Source: secret.Fixed(setOf(t, secrets)), Port: port}).Configure(cfg)
	cert, err := cfg.GetClientCertificate(new(tls.CertificateRequestInfo))
	wantNoError(t, err, port)
	return cert
}

// guardedNode starts a member with the key "job" and the lease 7.
func guardedNode(t *testing.T, secrets []byte) *Node {
	cfg := secretMembers(t, 1, secrets)[0]
	cfg.ConsoleHandler = func(grpc.ClientConnInterface, bool, int64) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "console") })
	}
	n := ready(t, start(t, cfg))
	_, err := n.Client().Put(testContext(t), "job", "precious")
	wantNoError(t, err, "put")
	_, err = services.NewLeaseClient(n.Conn()).LeaseGrant(testContext(t), &rpcpb.LeaseGrantRequest{ID: 7, TTL: 600})
	wantNoError(t, err, "grant")
	return n
}

func TestCredentialsOnEachPort(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	removed, own, foreign := secret.New(), secret.New(), secret.New()
	n := guardedNode(t, slices.Concat(removed, own))
	user, revoked, deleted := newUser(t, n, "user"), newUser(t, n, "revoked"), newUser(t, n, "deleted")
	proxy, expired, users := user, user, n.Client().Users()
	proxy.Kind, expired.Expiry = secret.KindProxy, time.Now().Add(-time.Minute)
	do := func(_ any, err error) { wantNoError(t, err, "change the users") }
	do(users.RevokeCredentials(testContext(t), "revoked"))
	do(users.Delete(testContext(t), "deleted"))
	newUser(t, n, "deleted")
	writeSecrets(t, n.cfg, own)
	n.readTLS()

	founder, ended := secretMembers(t, 3, own)[0], make(chan struct{})
	go func() {
		defer close(ended)
		_, _ = Start(t.Context(), founder) // waits for the others until the test ends
	}()
	t.Cleanup(func() { <-ended })
	asMember := visit(t, founder.ListenPeerURLs[0], holders(t, own, secret.PeerPort))
	awaitTrue(t, "the founder", func() bool { return asMember.isMember(testContext(t)) })

	const everything = "console events grpc grpc-watch json json-watch keys lock metrics socket"
	for _, authentication := range []bool{true, false} {
		for name, c := range map[string]struct {
			cert                  *tls.Certificate
			client, peer, metrics string
		}{
			"no TLS":                    {metrics: "metrics"},
			"no certificate":            {cert: new(tls.Certificate)},
			"user":                      {cert: issued(t, own, user), client: everything},
			"holder":                    {cert: holders(t, own, secret.ClientPort), client: everything},
			"member":                    {cert: holders(t, own, secret.PeerPort), peer: "peer"},
			"proxy":                     {cert: issued(t, own, proxy), client: map[bool]string{true: "console metrics", false: everything}[authentication]},
			"revoked":                   {cert: issued(t, own, revoked)},
			"deleted and added":         {cert: issued(t, own, deleted)},
			"expired":                   {cert: issued(t, own, expired)},
			"user of a removed secret":  {cert: issued(t, removed, user)},
			"holder of a removed one":   {cert: holders(t, removed, secret.ClientPort)},
			"member of a removed one":   {cert: holders(t, removed, secret.PeerPort)},
			"user of another cluster":   {cert: issued(t, foreign, user)},
			"holder of another cluster": {cert: holders(t, foreign, secret.ClientPort)},
			"member of another cluster": {cert: holders(t, foreign, secret.PeerPort)},
		} {
			for url, want := range map[string]string{n.ClientURLs()[0]: c.client, n.cfg.ListenPeerURLs[0]: c.peer, n.cfg.ListenMetricsURLs[0]: c.metrics} {
				v := visit(t, url, c.cert)
				if got := v.reaches(testContext(t)); got != want {
					t.Errorf("%s at %s, authentication %t: reaches %q, want %q", name, url, authentication, got, want)
				}
				v.conn.Close()
			}
			if authentication {
				t.Run("founder/"+name, func(t *testing.T) { tryFounder(t, founder, c.cert, c.peer != "") })
			}
		}
		do(users.Disable(testContext(t)))
	}
}

// A founder talks to members only, and serves no client.
func tryFounder(t *testing.T, founder *Config, cert *tls.Certificate, isMember bool) {
	t.Parallel()
	if got := visit(t, founder.ListenPeerURLs[0], cert).isMember(testContext(t)); got != isMember {
		t.Errorf("passes as a member: %t", got)
	}
	_, err := services.NewKVClient(visit(t, founder.ListenClientURLs[0], cert).conn).Put(testContext(t), &rpcpb.PutRequest{Key: []byte("k")})
	if status.Code(err) != codes.Unavailable {
		t.Errorf("put: %v", err)
	}
}

func TestOpenStreamsEndWithTheirCredentials(t *testing.T) {
	testenv.SkipLong(t)
	for _, how := range []string{"revoked", "revoked without authentication", "secret removed", "expired"} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			old, next := secret.New(), secret.New()
			n, ctx := guardedNode(t, slices.Concat(old, next)), testContext(t)
			do := func(_ any, err error) { wantNoError(t, err, how) }
			if strings.Contains(how, "without") {
				do(n.Client().Users().Disable(ctx))
			}
			want := func(streams map[string]stream, delivers bool) {
				t.Helper()
				for name, s := range streams {
					if s.delivers() != delivers || ctx.Err() != nil || len(streams) != 4 {
						t.Errorf("%s of %d streams: want an event: %t; context: %v", name, len(streams), delivers, ctx.Err())
					}
				}
			}
			stays := visit(t, n.ClientURLs()[0], issued(t, next, newUser(t, n, "stays"))).watches(ctx)
			claim := newUser(t, n, "ends")
			if how == "expired" {
				claim.Expiry = time.Now().Add(6 * time.Second)
			}
			ends := visit(t, n.ClientURLs()[0], issued(t, old, claim)).watches(ctx)
			want(ends, true)
			want(stays, true)
			if how == "secret removed" {
				peer := visit(t, n.cfg.ListenPeerURLs[0], holders(t, old, secret.PeerPort))
				if !peer.isMember(ctx) {
					t.Error("the old secret is refused before its removal")
				}
				writeSecrets(t, n.cfg, next)
				awaitTrue(t, "the end of a member's connection", func() bool { return !peer.isMember(ctx) })
			} else if how != "expired" {
				do(n.Client().Users().RevokeCredentials(ctx, "ends"))
			}
			if how == "revoked" { // then not even an event right afterwards arrives
				do(n.Client().Put(ctx, "job", "precious"))
			}
			want(ends, false)
			do(n.Client().Put(ctx, "job", "precious"))
			want(stays, true)
		})
	}
}
