package transport

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
)

const day = 24 * time.Hour

var today = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

// certs returns a certificate for each word NAME/ISSUER/DAYS, which was issued a year ago and expires in DAYS. Names
// in upper case are CAs. A name has one key, and NAME' is the same subject with another key.
func certs(t *testing.T, words string) (all []*x509.Certificate) {
	party := func(name string) (*x509.Certificate, ed25519.PrivateKey) {
		seed := sha256.Sum256([]byte(name))
		return &x509.Certificate{Subject: pkix.Name{CommonName: strings.Trim(name, "'")}}, ed25519.NewKeyFromSeed(seed[:])
	}
	for word := range strings.FieldsSeq(words) {
		var name, by string
		var days time.Duration
		must.Get(fmt.Sscan(strings.ReplaceAll(word, "/", " "), &name, &by, &days))(t)
		c, key := party(name)
		c.NotBefore = today.Add(-365 * day)
		c.NotAfter = today.Add(days * day)
		c.BasicConstraintsValid = true
		c.IsCA = name == strings.ToUpper(name)
		issuer, signer := party(by)
		der := must.Get(x509.CreateCertificate(rand.Reader, c, issuer, key.Public(), signer))(t)
		all = append(all, must.Get(x509.ParseCertificate(der))(t))
	}
	return all
}

func expect(t *testing.T, all []*x509.Certificate, want string) {
	t.Helper()
	var words []string
	for _, c := range all {
		words = append(words, fmt.Sprintf("%s/%d", c.Subject.CommonName, c.NotAfter.Sub(today)/day))
	}
	if got := strings.Join(words, " "); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestChains(t *testing.T) {
	for _, x := range []struct{ name, sent, trusted, verified, served string }{
		{"bundle", "m/R/99", "A/A/-5 R/R/2 B/B/900", "R/2", "R/2"},
		{"expired", "m/R/99", "R/R/-400 B/B/900", "R/-400", "R/-400"},
		{"intermediate", "m/I/99 I/R/3 X/R/1", "R/R/900", "I/3 R/900", "I/3 R/900"},
		{"unknown root", "m/I/99 I/R/3", "", "I/3", "I/3"},
		{"self-signed", "m/m/5", "", "", ""},
		{"renewed root", "m/R/1", "R/R/2 R/R/900", "R/900", "R/900"},
		{"same name with another key", "m/R/99", "R'/R'/900 R/R/2", "R/2", "R/2"},
		{"cross-signed", "m/I/99 I/R/200 R/O/5", "O/O/-1 R/R/900", "I/200 R/900", "I/200 R/900"},
		{"old root is sent", "m/R/99 R/R/2", "R/R/900", "R/900", "R/900"},
		{"new root is only sent", "m/R/99 R/R/900", "R/R/2", "R/2", "R/2"},
		{"trusted intermediate", "m/I/99", "I/R/200 R/R/2", "I/200", "I/200 R/2"},
		{"old intermediate is sent", "m/I/99 I/R/2", "I/R/200 R/R/900", "I/200", "I/2 R/900"},
	} {
		t.Run(x.name, func(t *testing.T) {
			sent, trusted := certs(t, x.sent), certs(t, x.trusted)
			expect(t, VerifiedCerts(sent[0], sent, trusted), x.verified)
			expect(t, ServedCerts(sent[0], sent, trusted), x.served)
		})
	}
}

func TestSearchIsBounded(t *testing.T) {
	s := search{candidates: certs(t, strings.Repeat("A/B/9 B/A/9 ", 20))}
	s.extend(certs(t, "m/A/99"))
	if s.signatures != maxSignatures || len(s.best) < 3 {
		t.Errorf("%d signatures, and a chain of %d", s.signatures, len(s.best))
	}
}

func note(t *testing.T, c *CallerCerts, after time.Duration, chains ...string) {
	var all [][]*x509.Certificate
	for _, chain := range chains {
		all = append(all, certs(t, chain))
	}
	c.Note(all, today.Add(after))
}

func TestCAsOfCallers(t *testing.T) {
	var c CallerCerts
	trusted := certs(t, "UNUSED/UNUSED/1 R/R/5 R'/R'/900 N/N/2 N/N/900")
	note(t, &c, 0, "app/I/99 I/R/9 R/R/5")
	note(t, &c, 0, "job/N/99 N/N/2", "job/N/99 N/N/900")
	note(t, &c, 0, "moved/R'/99 R'/R'/900")
	expect(t, expiring(&c, trusted, today.Add(day)), "R/5 I/9")
	expect(t, expiring(&c, trusted, today.Add(2*day)), "")
	expect(t, expiring(&c, certs(t, "R/R/900"), today), "I/9")
	expect(t, expiring(&c, certs(t, "N/N/900"), today), "")
}

func TestRenewalOfCaller(t *testing.T) {
	var c CallerCerts
	trusted := certs(t, "R/R/900")
	// One of two instances has the new certificate.
	var now time.Duration
	for ; now < 30*time.Second; now += 2 * time.Second {
		note(t, &c, now, "app/R/5 R/R/900")
		note(t, &c, now, "app/R/365 R/R/900")
		expect(t, expiring(&c, trusted, today.Add(now)), "app/5")
	}
	expect(t, expiring(&c, trusted, today.Add(now+closedAfter)), "")
}

func TestCallersThatRenewInTime(t *testing.T) {
	for _, x := range []struct{ lifetime, left time.Duration }{{day, -day}, {90 * day, 29 * day}} {
		var c CallerCerts
		chain := certs(t, "app/R/0 R/R/900")
		chain[0].NotBefore = today.Add(-x.lifetime)
		now := today.Add(-x.left)
		c.Note([][]*x509.Certificate{chain}, now)
		expect(t, expiring(&c, chain[1:], now), "")
	}
}

func TestCallersAreBounded(t *testing.T) {
	var c CallerCerts
	for i := range maxCallers {
		note(t, &c, 0, fmt.Sprintf("gone%d/R/1 R/R/900", i))
	}
	note(t, &c, time.Hour, "live/R/9 R/R/900")
	expect(t, expiring(&c, certs(t, "R/R/900"), today.Add(time.Hour))[maxCallers-1:], "live/9")
}

func TestRenewedCallersDisplaceNoIdleOne(t *testing.T) {
	var c CallerCerts
	note(t, &c, 0, "job/R/5 R/R/900")
	for i := range maxCallers - 1 {
		note(t, &c, time.Minute, fmt.Sprintf("renewed%d/R/1 R/R/900", i))
		note(t, &c, time.Minute, fmt.Sprintf("renewed%d/R/400 R/R/900", i))
	}
	note(t, &c, time.Hour, "live/R/9 R/R/900")
	expect(t, expiring(&c, certs(t, "R/R/900"), today.Add(time.Hour)), "job/5 live/9")
}

func expiring(c *CallerCerts, trusted []*x509.Certificate, now time.Time) (all []*x509.Certificate) {
	for _, d := range c.Expiring(trusted, now) {
		all = append(all, d.Certificate)
	}
	return all
}

// During a rotation, the old CA is reported with a client that still needs it, until there is none.
func TestCallersLeaveCA(t *testing.T) {
	var c CallerCerts
	trusted := certs(t, "OLD/OLD/5 NEW/NEW/900")
	note(t, &c, 0, "a/OLD/99 OLD/OLD/5")
	note(t, &c, 0, "b/OLD/99 OLD/OLD/5")
	expect(t, expiring(&c, trusted, today), "OLD/5 OLD/5")
	note(t, &c, time.Second, "a/NEW/99 NEW/NEW/900")
	got := c.Expiring(trusted, today.Add(time.Minute))
	if len(got) != 1 {
		t.Fatalf("%d certificates", len(got))
	}
	expect(t, []*x509.Certificate{got[0].Certificate, got[0].Client}, "OLD/5 b/99")
	note(t, &c, time.Minute, "b/NEW/99 NEW/NEW/900")
	expect(t, expiring(&c, trusted, today.Add(time.Minute)), "")
}
