package transport

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// memory is how long a certificate counts as used after its last connection. It covers daily jobs.
	memory = 25 * time.Hour
	// closedAfter is the time without a call of Note after which a certificate has no open connection.
	closedAfter = 10 * time.Second
	// maxCallers is the number of clients that CallerCerts keeps, and of dependencies that it returns.
	maxCallers = 100
)

// CallerCerts keeps the chains that expire soon, among those with which clients have recently connected. A client is a
// subject. If its instances have different chains, CallerCerts keeps the one that expires first. The zero value is
// ready, and any goroutine may call its methods.
type CallerCerts struct {
	mu   sync.Mutex
	used map[string]*use // by the raw subject of the client
}

// CertDependency is a certificate on which a client depends.
type CertDependency struct {
	*x509.Certificate
	Client *x509.Certificate
}

// use is the chain of a client.
type use struct {
	chain   []*x509.Certificate
	seen    time.Time
	renewed bool // whether the client was seen with a better chain after this one
}

// ended reports whether the client seems to have stopped using the chain.
func (u *use) ended(now time.Time) bool {
	idle := now.Sub(u.seen)
	return idle > memory || u.renewed && idle > closedAfter
}

// Note records the verified chains of a connection. Call it after the handshake, and then every few seconds for as
// long as the connection is open.
func (c *CallerCerts) Note(chains [][]*x509.Certificate, now time.Time) {
	chain := slices.MaxFunc(chains, byLifetime)
	expiring := due(chain, now)
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.used[string(chain[0].RawSubject)]
	switch {
	case old != nil && !old.ended(now) && byLifetime(expiring, due(old.chain, now)) > 0:
		old.renewed = true
	case len(expiring) > 0:
		c.addLocked(&use{chain: chain, seen: now})
	}
}

// DueCerts returns the certificates to announce among the verified chains of the other end of a connection.
func DueCerts(chains [][]*x509.Certificate, now time.Time) []*x509.Certificate {
	if len(chains) == 0 {
		return nil
	}
	return due(slices.MaxFunc(chains, byLifetime), now)
}

// due returns the certificates to announce in one chain. Its last one is from a CA file, which no program renews.
func due(chain []*x509.Certificate, now time.Time) (all []*x509.Certificate) {
	for i, cert := range chain {
		if cert.NotAfter.Sub(now) < ExpiryNotice && (i == len(chain)-1 || overdue(cert, now)) {
			all = append(all, cert)
		}
	}
	return all
}

// overdue reports whether its owner should have renewed a certificate, because it is in the last quarter of its
// lifetime. Short-lived certificates are never overdue: programs renew them, and reconnect when they expire.
func overdue(cert *x509.Certificate, now time.Time) bool {
	lifetime := cert.NotAfter.Sub(cert.NotBefore)
	return lifetime >= ExpiryNotice && cert.NotAfter.Sub(now) < lifetime/4
}

// addLocked stores a use. If there are too many, it drops those that have ended, or else the one that has been idle
// for the longest time.
func (c *CallerCerts) addLocked(u *use) {
	if c.used == nil {
		c.used = map[string]*use{}
	}
	c.used[string(u.chain[0].RawSubject)] = u
	if len(c.used) > maxCallers {
		maps.DeleteFunc(c.used, func(_ string, other *use) bool { return other.ended(u.seen) })
	}
	if len(c.used) <= maxCallers {
		return
	}
	idlest := u
	for _, other := range c.used {
		if other.seen.Before(idlest.seen) {
			idlest = other
		}
	}
	delete(c.used, string(idlest.chain[0].RawSubject))
}

// Expiring returns the used certificates that expire within [ExpiryNotice], the earliest first, once for each of their
// clients. trusted is the present content of the CA file, in which the operator may have renewed or removed a CA since
// the handshakes.
func (c *CallerCerts) Expiring(trusted []*x509.Certificate, now time.Time) (all []CertDependency) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, u := range c.used {
		chain := slices.Clone(u.chain)
		last := len(chain) - 1
		chain[last] = LastCert(versions(chain[last], trusted))
		if chain[last] == nil || u.ended(now) {
			continue
		}
		for _, cert := range due(chain, now) {
			all = append(all, CertDependency{cert, chain[0]})
		}
	}
	slices.SortFunc(all, func(a, b CertDependency) int {
		return cmp.Or(
			byExpiry(a.Certificate, b.Certificate),
			bytes.Compare(a.Raw, b.Raw),
			bytes.Compare(a.Client.RawSubject, b.Client.RawSubject))
	})
	return all[:min(len(all), maxCallers)]
}
