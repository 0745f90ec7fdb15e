package rebuild

// This file decides which sources show rights that a rebuild brings back. It does no I/O.

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/coordd/coordd/cluster/lineage"
)

// Rights describes how the authentication of the new cluster differs from that of newer sources.
type Rights struct {
	// Regained has the rights that come back, in the order of their kinds.
	Regained []Right `json:"regained,omitempty"`
	// Restored is set if a newer source has begun with an earlier state, so it may never have had some of these rights.
	Restored bool `json:"restored,omitempty"`
	// FailingLogins names the users whose password or credentials only a newer source has.
	FailingLogins []string `json:"failing_logins,omitempty"`
	// LoginRequired is set if a newer source has authentication off, and the new cluster has it on.
	LoginRequired bool `json:"login_required,omitempty"`
	// AfterReplay is set if the comparison must wait until the archive has been replayed.
	AfterReplay bool `json:"after_replay,omitempty"`
	// NotCompared names the sources that may have taken further rights away, each with the reason.
	NotCompared []string `json:"not_compared,omitempty"`
	// UnlistedIn has the directories of a rejoin that may have taken further rights away.
	UnlistedIn []string `json:"unlisted_in,omitempty"`
	// Omitted is the number of rights and logins that the log, or the receipt of an earlier run, had no room for.
	Omitted int `json:"omitted,omitempty"`
}

// maxStoredRights is the size of the rights in a receipt, in bytes. The whole file has a limit of 16 MiB.
const maxStoredRights = 4 << 20

// abridged returns r with as many of its first rights and logins as fit a receipt.
func (r Rights) abridged() Rights { return r.Within(maxStoredRights) }

// Within returns r with as many of its first rights and logins as fit in size bytes of JSON.
func (r Rights) Within(size int) Rights {
	for {
		before := len(r.Regained) + len(r.FailingLogins)
		// These types can always be encoded.
		if text, _ := json.Marshal(r); len(text) <= size || before == 0 {
			return r
		}
		r.Regained = r.Regained[:len(r.Regained)/2]
		r.FailingLogins = r.FailingLogins[:len(r.FailingLogins)/2]
		r.Omitted += before - len(r.Regained) - len(r.FailingLogins)
	}
}

// Exceeds reports whether r brings back a right that an earlier description has not named.
func (r Rights) Exceeds(earlier Rights) bool {
	named := map[string]bool{}
	for _, right := range earlier.Regained {
		named[right.Text] = true
	}
	return slices.ContainsFunc(r.Regained, func(right Right) bool { return !named[right.Text] })
}

// rights compares the newer sources with state, which is the chosen source or what was built from it.
func (f *facts) rights(chosen, state *Source) (r Rights) {
	newer := f.newer(chosen, state)
	foreign := f.replacesProtectedCluster(chosen)
	if state.access == nil {
		r.AfterReplay = chosen.stored().Kind == Archive && (len(newer) > 0 || foreign)
		if !r.AfterReplay && len(newer) > 0 {
			r.NotCompared = []string{chosen.whyNotCompared()}
		}
		return r
	}
	for _, s := range newer {
		if !s.showsAllRights() {
			r.NotCompared = append(r.NotCompared, s.whyNotCompared())
		}
		if s.access != nil && s.hasChangesAfter(chosen, state) {
			before := len(r.Regained)
			r.compare(state.access, s.access)
			wentBack := s.succeeds(chosen) && s.record.Predecessor.GetRebuild().GetEarlier()
			r.Restored = r.Restored || wentBack && len(r.Regained) > before
		}
	}
	if chosen.Kind == Archive && f.hasUnseenWindowAfter(chosen) {
		r.NotCompared = append(r.NotCompared, fmt.Sprintf("the later restore windows of %v", chosen))
	}
	if foreign {
		r.compareEnabled(state.access, f.own.access)
		r.NotCompared = append(r.NotCompared, fmt.Sprintf("%v, which belongs to another cluster", f.own))
	}
	r.tidy()
	return r
}

// hasUnseenWindowAfter reports whether the cluster of a chosen archive goes on in another restore window, as after a
// gap, and no source shows the rights at its end.
func (f *facts) hasUnseenWindowAfter(chosen *Source) bool {
	return slices.ContainsFunc(f.timelines, func(window *Source) bool {
		shows := func(s *Source) bool { return s.showsAllRights() && s.covers(window) }
		return sameCluster(window, chosen) && window.Index > chosen.Index && !slices.ContainsFunc(f.sources, shows)
	})
}

// replacesProtectedCluster reports whether this machine has served an unrelated cluster with authentication. Its users
// cannot be compared, but its clients' addresses must not become open unnoticed. A snapshot from before a migration
// looks unrelated, too.
func (f *facts) replacesProtectedCluster(chosen *Source) bool {
	if f.own == nil || f.own.access == nil || !f.own.access.Enabled {
		return false
	}
	older := chosen.succeeds(f.own) || f.choseSuccessor(chosen)
	return !older && !related(f.own, chosen)
}

// newer returns the sources that may have changes of rights after state. It omits those that a readable one has
// overtaken, because that one may have granted a right again.
func (f *facts) newer(chosen, state *Source) []*Source {
	all := slices.DeleteFunc(slices.Clone(f.sources), func(s *Source) bool { return !f.mayBeNewer(s, chosen, state) })
	return slices.DeleteFunc(slices.Clone(all), func(s *Source) bool {
		return slices.ContainsFunc(all, func(other *Source) bool {
			return other.showsAllRights() && other.covers(s) && !(s.showsAllRights() && s.covers(other))
		})
	})
}

func (f *facts) mayBeNewer(s, chosen, state *Source) bool {
	switch {
	case s.Empty:
		return false
	case s.openEnded:
		return s.Origin == 0 || related(s, chosen)
	case !related(s, chosen):
		return false
	case f.pointInTime && state.access == nil:
		// Only the replay finds the position.
		return true
	}
	return s.hasChangesAfter(chosen, state)
}

// related reports whether s belongs to the cluster of chosen, or to its successor.
func related(s, chosen *Source) bool {
	return s == chosen || sameCluster(s, chosen) || s.succeeds(chosen)
}

// hasChangesAfter reports whether the readable part of s has writes that state lacks, which comes from chosen.
func (s *Source) hasChangesAfter(chosen, state *Source) bool {
	switch relation := relate(s, chosen); {
	case relation == lineage.Successor, relation == lineage.Fork:
		return true
	case relation != lineage.Same && s != chosen:
		return false
	case state.Term == 0:
		// An archive shows no term.
		return s.writesAfter(state.Index, 0)
	}
	return !s.within(state.Index, state.Term)
}

// showsAllRights reports whether the users and roles of s are known up to its end.
func (s *Source) showsAllRights() bool {
	readable := s.access != nil && !s.openEnded && s.unread == ""
	return readable && (s.Index <= s.applied || s.log != nil || s.builtFrom != nil)
}

// whyNotCompared describes a source that does not show all rights.
func (s *Source) whyNotCompared() string {
	switch {
	case s.Running:
		return fmt.Sprintf("%v, which is in use", s)
	case s.unread != "":
		return s.unread
	case s.Kind == Archive && s.Problem == "":
		return fmt.Sprintf("the later entries of %v", s)
	}
	return fmt.Sprintf("the unreadable part of %v", s)
}
