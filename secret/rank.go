package secret

import (
	"cmp"
	"slices"

	"github.com/coordd/coordd/api/coorddpb"
)

// MaxReported bounds the used credentials in the report of a member, and also the refused ones.
const MaxReported = 1000

// rank decides which certificates a list with a limit keeps. Lower ranks are kept first.
type rank int

const (
	rankNeeded      rank = iota // connected, about to expire, or tried since its expiry
	rankValid                   // a program may return with it
	rankJustExpired             // still due
	rankEvidence                // dead, but judge compares it with a live certificate of its user
	rankDead                    // replaced, or expired and no longer due
)

// ownRank returns the rank of a certificate without regard to the others of its user.
func (u Use) ownRank() rank {
	switch {
	case u.Replaced:
		return rankDead
	case u.Left > 0 && (u.Connected() || u.Due()), u.Due() && u.Last >= u.Expiry:
		return rankNeeded
	case u.Left > 0:
		return rankValid
	case u.Due():
		return rankJustExpired
	}
	return rankDead
}

// sortByRank sorts judged uses so that a list can be cut at its end.
func sortByRank(all []Use) {
	live := map[string]bool{}
	for _, u := range all {
		live[u.User] = live[u.User] || u.ownRank() != rankDead
	}
	rankOf := func(u Use) rank {
		if live[u.User] {
			return min(u.ownRank(), rankEvidence)
		}
		return rankDead
	}
	slices.SortStableFunc(all, func(a, b Use) int {
		switch r := rankOf(a); {
		case r != rankOf(b):
			return cmp.Compare(r, rankOf(b))
		case r == rankNeeded, r == rankEvidence:
			return cmp.Compare(a.Expiry, b.Expiry)
		}
		return newestFirst(a, b)
	})
}

// ReachedLimit reports whether a list of credentials in a report is full, so that it may be cut.
func ReachedLimit(list []*coorddpb.UsedCredentials) bool { return len(list) >= MaxReported }

// MayLackLive reports whether the limit may have kept credentials that are in use out of a report.
func MayLackLive(r *coorddpb.MemberReport) bool {
	list := r.GetSetup().GetCredentials()
	if !ReachedLimit(list) {
		return false
	}
	// If a dead certificate has got a place, all live ones have.
	return !slices.ContainsFunc(list, func(c *coorddpb.UsedCredentials) bool {
		u := Use{
			ID:   ID{Issued: c.ExpiryUnixMs - c.LifetimeMs, Expiry: c.ExpiryUnixMs},
			Idle: span(c.IdleMs),
			Left: span(c.ExpiryUnixMs - r.UnixMs),
		}
		return u.ownRank() == rankDead
	})
}
