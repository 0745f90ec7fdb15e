package secret

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// catchUpLimit is the longest wait of a handshake for a member that may be behind.
	catchUpLimit = 2 * time.Second
	// maxUses bounds the certificates that a gate remembers.
	maxUses = 10_000
	// replacedAfter is the time for which a user must have used only other certificates.
	replacedAfter = time.Minute
)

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

// Gate refuses revoked credentials, and remembers those in use. Its zero value admits all, so that they
// learn why a starting member serves nobody. Any goroutine may call its methods.
type Gate struct {
	mu    sync.Mutex
	users *Users
	seen  map[Claim]time.Time
}

// Start begins the checks. The caller must check open connections again before it serves them.
func (g *Gate) Start(u Users) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.users, g.seen = &u, map[Claim]time.Time{}
}

// admit returns an error if a client may not connect, or may not stay. It waits only in a handshake.
func (g *Gate) admit(c Claim, handshake bool) error {
	g.mu.Lock()
	users := g.users
	g.mu.Unlock()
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
	if !users.accept(c) {
		return fmt.Errorf("the credentials of %q are revoked, or were issued for other data: issue new ones with \"coordd credentials\"", c.User)
	}
	if !handshake && !c.Trial { // in a handshake, the client has not proved yet that it has the key
		g.note(c)
	}
	return nil
}

// note records a use. A full gate forgets the half that was idle for the longest time.
func (g *Gate) note(c Claim) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.seen[c] = time.Now(); len(g.seen) <= maxUses {
		return
	}
	byUse := slices.SortedFunc(maps.Keys(g.seen), func(a, b Claim) int { return g.seen[a].Compare(g.seen[b]) })
	for _, old := range byUse[:maxUses/2] {
		delete(g.seen, old)
	}
}

// Use is a certificate with which a client has connected.
type Use struct {
	Claim
	Idle time.Duration // since a connection with it was last checked
}

// Uses returns the used certificates of a set in the order of their expiry, without those that are
// revoked or replaced.
func (g *Gate) Uses(of *Set) (all []Use) {
	g.mu.Lock()
	defer g.mu.Unlock()
	last := map[string]time.Time{}
	for c, at := range g.seen {
		if at.After(last[c.User]) {
			last[c.User] = at
		}
	}
	for c, at := range g.seen {
		if g.users.accept(c) && of.find(c.Secret) != nil && last[c.User].Sub(at) < replacedAfter {
			all = append(all, Use{c, time.Since(at)})
		}
	}
	slices.SortFunc(all, func(a, b Use) int { return cmp.Or(a.Expiry.Compare(b.Expiry), cmp.Compare(a.User, b.User)) })
	return all
}
