package transport

import (
	"crypto/tls"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestShortCipherNames(t *testing.T) {
	got, err := ParseCipherSuites([]string{"TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305"})
	if !slices.Equal(got, []uint16{tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256}) {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestRevocationListVersion1(t *testing.T) {
	encode := func(v any) []byte {
		b, err := asn1.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	issuer, date := pkix.Name{CommonName: "ca"}.ToRDNSequence(), time.Unix(1e9, 0).UTC()
	algorithm := []any{asn1.ObjectIdentifier{1, 2, 840, 10045, 4, 3, 2}}
	for _, dates := range [][]any{{date}, {date, date}, {date, date.AddDate(100, 0, 0)}} {
		signed := slices.Concat([]any{algorithm, issuer}, dates, []any{[]any{[]any{7, date}}})
		der := encode([]any{signed, algorithm, asn1.BitString{}})
		text := string(pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: der}))
		for _, content := range []string{string(der), text} {
			r, err := parseRevoked([]byte(content))
			if _, ok := r[revokedCert{string(encode(issuer)), "7"}]; !ok || len(r) != 1 {
				t.Errorf("%v: got %v, %v", dates, r, err)
			}
		}
		if _, err := parseRevoked([]byte(text + strings.Replace(text, "\n", "\n?", 1))); err == nil {
			t.Error("a damaged list was skipped")
		}
	}
}
