package embed

import (
	"cmp"
	"crypto/x509"
	"net"
	"path/filepath"
	"slices"
	"strings"

	"github.com/coordd/coordd/api/coorddpb"
)

// addToReport adds the listeners and certificates to a report of the member.
func (n *Node) addToReport(r *coorddpb.MemberReport) {
	c, s := n.cfg, r.Setup
	for _, l := range n.listeners.peer {
		if l.public() && (l.plain(c.ListenPeerURLs) || !c.PeerTLS.ClientCertAuth && c.PeerTLS.TrustedCAFile == "") {
			s.OpenPeerUrls = append(s.OpenPeerUrls, l.url)
		}
	}
	for _, l := range n.listeners.clients {
		if l.public() && l.plain(slices.Concat(c.ListenClientURLs, c.ListenClientHTTPURLs)) {
			s.PlainClientUrls = append(s.PlainClientUrls, l.url)
		}
	}
	describe := func(cert *x509.Certificate, file string, authority bool) {
		described := &coorddpb.Certificate{
			File: file, Subject: strings.ToValidUTF8(cert.Subject.String(), "?"), ExpiryUnixMs: cert.NotAfter.UnixMilli(), Authority: authority,
		}
		if file == "" {
			described.File, described.Generated = filepath.Join(s.DataDir, "fixtures"), true
		}
		s.Certificates = append(s.Certificates, described)
	}
	files := map[string]string{
		"clients": c.ClientTLS.CertFile, "members": c.PeerTLS.CertFile, "outgoing": cmp.Or(c.PeerTLS.ClientCertFile, c.PeerTLS.CertFile),
	}
	for _, own := range n.tls.certificates() {
		describe(own.present(), files[own.use], false)
	}
	for _, file := range n.tls.authorities {
		for _, cert := range n.tls.certificatesIn(file) {
			describe(cert, file, true)
		}
	}
}

// public reports whether other machines can connect to a listener that the node has opened.
func (l listener) public() bool {
	addr, ok := l.Addr().(*net.TCPAddr)
	return ok && l.url != "" && !addr.IP.IsLoopback()
}

// plain reports whether a listener accepts connections without TLS. urls are those of its flag.
func (l listener) plain(urls []string) bool {
	_, both := twins(urls, l.configured)
	return both || !isSecure(l.url)
}
