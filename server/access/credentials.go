package access

import (
	"context"
	"crypto/x509"
	"encoding/asn1"
	"math"
	"strings"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/protocol"
	"github.com/coordd/coordd/secret"
)

// tokenOf returns the token in the metadata of a call, or "". In either key, it may follow the scheme Bearer.
func tokenOf(ctx context.Context) string {
	const scheme = "Bearer " // in upper or lower case
	for _, key := range [...]string{protocol.Token, protocol.Authorization} {
		v := metadata.ValueFromIncomingContext(ctx, key)
		if len(v) == 0 || v[0] == "" {
			continue
		}
		if len(v[0]) > len(scheme) && strings.EqualFold(v[0][:len(scheme)], scheme) {
			return v[0][len(scheme):]
		}
		return v[0]
	}
	return ""
}

// certCaller returns the user in the verified certificate of the client. Credentials of the secret name
// one, except for those of a proxy. Other certificates do if named is true, but not in a call of the
// JSON gateway, where the certificate could be that of an HTTP proxy.
func certCaller(ctx context.Context, named bool) *auth.Caller {
	var info credentials.TLSInfo
	if p, ok := peer.FromContext(ctx); ok {
		info, _ = p.AuthInfo.(credentials.TLSInfo)
	}
	chains := info.State.VerifiedChains
	const always = math.MaxUint64 // a certificate stays valid when the password of its user changes
	switch claim, issued := secret.Verified(chains); {
	case claim.Kind == secret.KindUser, claim.Kind == secret.KindHolder:
		return &auth.Caller{User: claim.User, Generation: claim.Generation, Revision: always}
	case issued,
		!named,
		len(chains) == 0,
		len(chains[0]) == 0,
		len(metadata.ValueFromIncomingContext(ctx, protocol.FromGateway)) > 0:
		return &auth.Caller{}
	}
	return &auth.Caller{User: commonName(chains[0][0]), Revision: always}
}

var oidCommonName = asn1.ObjectIdentifier{2, 5, 4, 3}

// commonName returns the common name in the subject of a certificate. It returns "" if there are
// several, because the authority may have checked another one.
func commonName(cert *x509.Certificate) string {
	names := 0
	for _, n := range cert.Subject.Names {
		if n.Type.Equal(oidCommonName) {
			names++
		}
	}
	if names > 1 {
		return ""
	}
	return cert.Subject.CommonName
}

// originOf returns the address of the client as in [transport.Origin], or "" for a call within the process.
func originOf(ctx context.Context) string {
	p, ok := peer.FromContext(ctx)
	if !ok || p.Addr == nil {
		return ""
	}
	return transport.Origin(p.Addr)
}
