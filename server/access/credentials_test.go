package access

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"net"
	"testing"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
)

func withMetadata(kv ...string) context.Context {
	return metadata.NewIncomingContext(context.Background(), metadata.Pairs(kv...))
}

func TestTokenOf(t *testing.T) {
	for _, x := range []struct {
		ctx  context.Context
		want string
	}{
		{context.Background(), ""},
		{withMetadata("other", "x"), ""},
		{withMetadata("token", "a"), "a"},
		{withMetadata("token", "a", "token", "b"), "a"},
		{withMetadata("token", "Bearer a"), "a"},
		{withMetadata("token", "Bearer Bearer a"), "Bearer a"},
		{withMetadata("token", "Bearer "), "Bearer "}, // an invalid token must not count as none
		{withMetadata("authorization", "a"), "a"},
		{withMetadata("authorization", "Bearer a"), "a"},
		{withMetadata("authorization", "bearer a"), "a"},
		{withMetadata("authorization", "Bearer"), "Bearer"},
		{withMetadata("authorization", "Bearer b", "token", "a"), "a"},
		{withMetadata("authorization", "Bearer b", "token", ""), "b"},
	} {
		if got := tokenOf(x.ctx); got != x.want {
			md, _ := metadata.FromIncomingContext(x.ctx)
			t.Errorf("%v: %q, want %q", md, got, x.want)
		}
	}
}

// subject returns the encoded subject of a certificate with these common names.
func subject(t testing.TB, names ...string) []byte {
	t.Helper()
	var seq pkix.RDNSequence
	for _, n := range names {
		seq = append(seq, pkix.RelativeDistinguishedNameSET{{Type: oidCommonName, Value: n}})
	}
	raw, err := asn1.Marshal(seq)
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

// certificate returns a certificate with an encoded subject, as crypto/x509 decodes it.
func certificate(raw []byte) (*x509.Certificate, bool) {
	var seq pkix.RDNSequence
	if rest, err := asn1.Unmarshal(raw, &seq); err != nil || len(rest) > 0 {
		return nil, false
	}
	cert := &x509.Certificate{RawSubject: raw}
	cert.Subject.FillFromRDNSequence(&seq)
	return cert, true
}

func withCert(ctx context.Context, verified ...*x509.Certificate) context.Context {
	state := tls.ConnectionState{PeerCertificates: []*x509.Certificate{{Subject: pkix.Name{CommonName: "unverified"}}}}
	if len(verified) > 0 {
		state.VerifiedChains = [][]*x509.Certificate{verified}
	}
	return peer.NewContext(ctx, &peer.Peer{Addr: &net.TCPAddr{}, AuthInfo: credentials.TLSInfo{State: state}})
}

// The common name of a verified certificate is the user, unless the call has a token.
func TestCertificateUser(t *testing.T) {
	m := started(t, Options{CertUsers: true})
	none := context.Background()
	named := func(names ...string) *x509.Certificate {
		cert, _ := certificate(subject(t, names...))
		return cert
	}
	u, authority := named("u"), named("authority")
	for what, x := range map[string]struct {
		ctx  context.Context
		want string
	}{
		"no connection":         {none, ""},
		"without TLS":           {from(none, "10.0.0.1"), ""},
		"not verified":          {withCert(none), ""},
		"verified":              {withCert(none, u, authority), "u"},
		"no common name":        {withCert(none, named(), authority), ""},
		"several common names":  {withCert(none, named("other", "u"), authority), ""},
		"gateway":               {withCert(withMetadata("grpcgateway-accept", "*/*"), u), ""},
		"token of another user": {withCert(withMetadata("token", m.login("root", "rootpw")), u), "root"},
	} {
		c, err := m.Caller(x.ctx)
		if err != nil || c.User != x.want {
			t.Errorf("%s: %+v, error %v; want user %q", what, c, err, x.want)
		} else if err := m.Users().Known(*c); x.want != "" && err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
	c, err := m.Caller(withCert(none, u))
	if err != nil {
		t.Fatal(err)
	}
	m.setPassword("u", "new")
	if err := m.Users().Known(*c); err != nil {
		t.Errorf("after a change of the password: %v", err)
	}
	if _, err := m.Caller(withCert(withMetadata("token", "bad.1"), u)); err == nil {
		t.Error("the certificate was used instead of an invalid token")
	}
	m.Access.o.CertUsers = false
	if c, err := m.Caller(withCert(none, u)); err != nil || c.User != "" {
		t.Errorf("without --client-cert-auth: %+v, error %v", c, err)
	}
}

// Whatever a subject contains, the user is its only common name, unchanged.
func FuzzCommonName(f *testing.F) {
	f.Add(subject(f, "u"))
	f.Add(subject(f))
	f.Add(subject(f, "u", "root"))
	f.Add(subject(f, "root\x00.example"))
	f.Fuzz(func(t *testing.T, raw []byte) {
		cert, ok := certificate(raw)
		if !ok {
			return
		}
		var values []any
		for _, n := range cert.Subject.Names {
			if n.Type.String() == "2.5.4.3" {
				values = append(values, n.Value)
			}
		}
		got := commonName(cert)
		if got != "" && (len(values) != 1 || values[0] != got) {
			t.Errorf("user %q from the common names %q", got, values)
		}
	})
}

func TestOriginOf(t *testing.T) {
	for addr, want := range map[string]string{
		"10.0.0.1": "10.0.0.1", "::ffff:10.0.0.1": "10.0.0.1", "2001:db8::1": "2001:db8::/64", "2001:db8::ffff:1": "2001:db8::/64",
	} {
		if got := originOf(from(t.Context(), addr)); got != want {
			t.Errorf("%s: %q, want %q", addr, got, want)
		}
	}
	unix := peer.NewContext(t.Context(), &peer.Peer{Addr: &net.UnixAddr{Name: "/run/coordd.sock"}})
	if got := originOf(unix); got != "/run/coordd.sock" {
		t.Errorf("unix socket: %q", got)
	}
	if got := originOf(t.Context()); got != "" {
		t.Errorf("no connection: %q", got)
	}
}
