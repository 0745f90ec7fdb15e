package certexpiry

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
	// maxCallers is the number of certificates that Callers keeps.
	maxCallers = 100
)

// Callers keeps the certificates that expire soon, among those with which clients have recently connected. For each
// subject, it keeps the one that expires first. The zero value is ready, and any goroutine may call its methods.
type Callers struct {
	mu   sync.Mutex
	used map[string]*use // by raw subject
}

// use is a certificate in the chain of a client.
type use struct {
	cert    *x509.Certificate
	anchor  *x509.Certificate // the end of the chain, from the CA file
	seen    time.Time
	renewed bool // whether a later certificate of the subject was seen after this one
}

// ended reports whether clients seem to have stopped using the certificate.
func (u *use) ended(now time.Time) bool {
	idle := now.Sub(u.seen)
	return idle > memory || u.renewed && idle > closedAfter
}

// Note records the verified chains of a connection. Call it after the handshake, and then every few seconds for as
// long as the connection is open.
func (c *Callers) Note(chains [][]*x509.Certificate, now time.Time) {
	chain := slices.MaxFunc(chains, byLifetime)
	anchor := chain[len(chain)-1]
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, cert := range chain {
		old := c.used[string(cert.RawSubject)]
		switch {
		case old != nil && !old.ended(now) && cert.NotAfter.After(old.cert.NotAfter):
			// A new CA with the same name does not show that all clients have left the old one.
			old.renewed = !old.cert.IsCA
		case cert.NotAfter.Sub(now) >= Notice:
		case cert == anchor || overdue(cert, now):
			c.addLocked(&use{cert: cert, anchor: anchor, seen: now})
		}
	}
}

// overdue reports whether a client should have renewed a certificate, because it is in the last quarter of its
// lifetime. Short-lived certificates are never overdue: programs renew them, and connections routinely outlive them.
func overdue(cert *x509.Certificate, now time.Time) bool {
	lifetime := cert.NotAfter.Sub(cert.NotBefore)
	return lifetime >= Notice && cert.NotAfter.Sub(now) < lifetime/4
}

// addLocked stores a use. If there are too many, it drops those that have ended, or else the idlest one.
func (c *Callers) addLocked(u *use) {
	if c.used == nil {
		c.used = map[string]*use{}
	}
	c.used[string(u.cert.RawSubject)] = u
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
	delete(c.used, string(idlest.cert.RawSubject))
}

// Expiring returns the used certificates that expire within [Notice], the earliest first. trusted is the present
// content of the CA file, in which the operator may have renewed or removed a CA since the handshakes.
func (c *Callers) Expiring(trusted []*x509.Certificate, now time.Time) (all []*x509.Certificate) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, u := range c.used {
		anchor := Last(versions(u.anchor, trusted))
		switch {
		case anchor == nil || u.ended(now):
		case u.cert != u.anchor:
			all = append(all, u.cert)
		case anchor.NotAfter.Sub(now) < Notice:
			all = append(all, anchor)
		}
	}
	slices.SortFunc(all, func(a, b *x509.Certificate) int {
		return cmp.Or(byExpiry(a, b), bytes.Compare(a.RawSubject, b.RawSubject))
	})
	return all
}
