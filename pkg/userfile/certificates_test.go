package userfile

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/coordd/coordd/internal/test/must"
)

func TestCertificates(t *testing.T) {
	block := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	issue := func(extensions ...pkix.Extension) []byte {
		key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
		template := &x509.Certificate{ExtraExtensions: extensions}
		return must.Get(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))(t)
	}
	names := must.Get(asn1.Marshal([]asn1.RawValue{{Class: asn1.ClassContextSpecific, Tag: 7, Bytes: net.ParseIP("::ffff:10.0.0.1")}}))(t)
	mapped := block("CERTIFICATE", issue(pkix.Extension{Id: asn1.ObjectIdentifier{2, 5, 29, 17}, Value: names}))
	good, key := block("CERTIFICATE", issue()), block("PRIVATE KEY", []byte("k"))
	windows := strings.ReplaceAll(good+good, "\n", "\r\n")
	for name, c := range map[string]struct {
		content string
		usable  int
		fault   string
	}{
		"with a key and notes": {"subject=a\n" + good + key + "# b\n" + good + "end", 2, ""},
		"commented out":        {good + "#" + strings.ReplaceAll(mapped, "\n", "\n#"), 1, ""},
		"joined by cat":        {"\ufeff" + strings.TrimSpace(good) + "\ufeff" + good, 2, ""},
		"indented":             {"  " + strings.ReplaceAll(windows, "\n", "\n  "), 2, ""},
		"UTF-16":               {must.Get(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(windows))(t), 2, ""},

		"unparsable":     {key + good + mapped + good, 2, "number 2 in the file (x509: SAN iPAddress contains IPv4-mapped IPv6 address)"},
		"only that":      {mapped, 0, "number 1 in the file (x509: SAN"},
		"damaged":        {strings.Replace(good, "\n", "\n?", 1) + good, 1, "number 1 in the file (its text is damaged"},
		"no dashes":      {good + strings.Replace(good, "CERTIFICATE-----", "CERTIFICATE", 1), 1, "number 2 in the file"},
		"two encodings":  {good + must.Get(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(good))(t), 1, "UTF-16"},
		"cut off":        {good + good[:100], 1, "number 2 in the file (its text is damaged or incomplete)"},
		"trust settings": {good + block("TRUSTED CERTIFICATE", slices.Concat(issue(), []byte{0x30, 0})), 1, "openssl x509"},
		"empty":          {"", 0, "no certificate in PEM form"},
		"only a key":     {key, 0, "no certificate in PEM form"},
		"DER":            {string(issue()), 0, "no certificate in PEM form"},
	} {
		got, err := Certificates([]byte(c.content))
		if len(got) != c.usable || (err != nil) != (c.fault != "") || !strings.Contains(fmt.Sprint(err), c.fault) {
			t.Errorf("%s: got %d certificates and %v, want %d and %q", name, len(got), err, c.usable, c.fault)
		}
	}
}
