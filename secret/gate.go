package secret

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"time"
)

// catchUpLimit is the longest wait of a handshake for a member that may be behind.
const catchUpLimit = 2 * time.Second

// Users is what a gate needs of a member.
type Users struct {
	// Generation returns the valid generation of a user's credentials, or "" if there is none.
	Generation func(user string) string
	// CatchUp waits until Generation reflects all earlier changes in the cluster.
	CatchUp func(ctx context.Context) error
}

func (u *Users) accept(c Claim) bool {
	return c.Generation != "" && u.Generation(c.User) == c.Generation
}

// Gate refuses revoked and expired credentials, and keeps the record. Until Start, it admits revoked ones, so that
// clients learn why a starting member serves nobody. Any goroutine may call its methods.
type Gate struct {
	Record
}

// Start begins the checks. The caller must check open connections again before it serves them.
func (g *Gate) Start(u Users) { g.users.Store(&u) }

// admit returns an error if a client may not connect, or may not stay. It waits only in a handshake.
func (g *Gate) admit(c Claim, handshake bool) error {
	if time.Now().After(c.Expiry) {
		return c.expired()
	}
	users := g.users.Load()
	if users == nil || c.Kind == KindHolder {
		return nil
	}
	if handshake && !users.accept(c) {
		ctx, cancel := context.WithTimeout(context.Background(), catchUpLimit)
		defer cancel()
		if err := users.CatchUp(ctx); err != nil && !users.accept(c) {
			return fmt.Errorf("the credentials of %q are revoked, or newer than the data of this member, which cannot catch up: %w", c.User, err)
		}
	}
	switch {
	case !users.accept(c):
		if handshake && !c.Trial {
			g.refuse(c, "revoked")
		}
		return fmt.Errorf("the credentials of %q are revoked, or were issued for other data: issue new ones with \"coordd credentials\"", c.User)
	case c.Trial:
	case handshake:
		g.open(c)
	default:
		g.use(c)
	}
	return nil
}

func (c Claim) expired() error {
	return fmt.Errorf("the credentials of %.100q expired at %s: renew them with \"coordd credentials\"", c.User, c.Expiry.UTC().Format(time.RFC3339))
}

// unverified records a certificate that a handshake could not verify, unless a stranger could have made it up.
// Without its secret, only the generation shows that it is from this cluster.
func (g *Gate) unverified(cert *x509.Certificate, set *Set) {
	c, issued := Stated(cert)
	users := g.users.Load()
	if !issued || users == nil || c.Trial || c.Kind == KindHolder {
		return
	}
	switch s := set.find(c.Secret); {
	case s == nil && users.accept(c):
		g.refuse(c, "unknown secret")
	case s == nil, !time.Now().After(c.Expiry), cert.CheckSignatureFrom(s.authorities[forClients].cert) != nil:
	case users.accept(c):
		g.open(c)
		g.use(c)
		g.refuse(c, "expired")
	default:
		g.refuse(c, "revoked")
	}
}

// Uses returns the used certificates of a set that are not revoked, with those in use first, and expired or
// replaced ones last. It also returns the refusals, newest first.
func (g *Gate) Uses(of *Set) (used, refused []Use) {
	users, all, now := g.users.Load(), g.content(), time.Now().UnixMilli()
	used = judge(slices.DeleteFunc(all.Used, func(u Use) bool {
		return users == nil || g.revoked(u) || of.find(u.Secret) == nil
	}), now)
	sortByRank(used)
	refused = judge(all.Refused, now)
	slices.SortStableFunc(refused, newestFirst)
	return used, refused
}

// LockedOut returns the certificates that would still be in use if their secret had not left the set. Their programs
// cause no refusal, because they do not trust the member, and end the handshake before they show a certificate.
func (g *Gate) LockedOut(of *Set) (locked []Use) {
	if g.users.Load() == nil {
		return nil
	}
	for _, u := range judge(g.content().Used, time.Now().UnixMilli()) {
		if of.find(u.Secret) == nil && !g.revoked(u) && !u.Replaced && u.Left > 0 {
			u.Refusal = secretRemoved
			locked = append(locked, u)
		}
	}
	return locked
}
