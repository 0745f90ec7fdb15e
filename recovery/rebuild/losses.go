package rebuild

// This file names what a rebuild loses. It does no I/O.

import (
	"fmt"
	"slices"

	"github.com/coordd/coordd/apply"
)

// Losses is what the new cluster lacks, as far as the sources show it.
type Losses struct {
	// Writes describes the writes of each source that the chosen state lacks.
	Writes []string `json:"lost_writes,omitempty"`
	// Revocations names the users whose revoked credentials are valid again.
	Revocations []string `json:"lost_revocations,omitempty"`
	// Rights compares all users, roles and permissions.
	Rights Rights `json:"rights,omitzero"`
	// Unseen names the voters and read replicas whose data are no source.
	Unseen []string `json:"unseen_members,omitempty"`
}

// losses compares the sources with state, which is the chosen source or what was built from it. here has the peer
// URLs of this machine, whose data are a source if it has any.
func (f *facts) losses(chosen, state *Source, here []string) (l Losses) {
	for _, s := range f.sources {
		text := f.lostWrites(s, chosen, state)
		if text == "" || s.Base != nil {
			continue
		}
		// The count of a source that is behind would be mistaken for the total.
		behind := slices.ContainsFunc(f.sources, func(other *Source) bool {
			return other.covers(s) && other.writesAfter(s.Index, 0) && f.lostWrites(other, chosen, state) != ""
		})
		if !behind {
			l.Writes = append(l.Writes, text)
		}
		if state.access == nil || s.access == nil {
			continue
		}
		for _, name := range state.access.WithGeneration() {
			if u := s.access.User(name); u == nil || u.Generation != state.access.User(name).Generation {
				l.Revocations = append(l.Revocations, name)
			}
		}
	}
	l.Rights = f.rights(chosen, state)
	slices.Sort(l.Revocations)
	l.Revocations = slices.Compact(l.Revocations)
	if f.membersOf(state) == nil && chosen.stored().Kind == Archive {
		l.Unseen = []string{"all other members, which the archive names only after its replay"}
	}
	if chosen.Running && f.membersOf(state) == nil {
		// Its data file is locked, and it has not answered at the address in the settings.
		l.Unseen = slices.Clone(chosen.record.Others)
	}
	seen := f.seen(chosen)
	for _, m := range f.membersOf(state) {
		switch {
		case seen[m.ID] != "" || m.ID == chosen.id || overlap(m.PeerURLs, here):
		case slices.ContainsFunc(f.peers, func(p peer) bool { return p.showsAllOf(m) }):
		case m.IsReplica:
			l.Unseen = append(l.Unseen, "read replica "+labelOf(m))
		case m.Voter() || m.Started():
			l.Unseen = append(l.Unseen, labelOf(m))
		}
	}
	return l
}

// lostWrites describes the writes of s that the new cluster lacks, or returns "".
func (f *facts) lostWrites(s, chosen, state *Source) string {
	switch {
	case s.Empty, !sameCluster(s, chosen) && inherited(s, f.sources):
		return ""
	case s.openEnded && s.Kind == Archive:
		return fmt.Sprintf("any writes that only %v has", s)
	case s.openEnded:
		return fmt.Sprintf("any writes in the unreadable part of %v", s)
	case s != chosen && !sameCluster(s, chosen):
		return fmt.Sprintf("all writes that only %v has, which belongs to another cluster", s)
	case state.Index == 0:
		return fmt.Sprintf("any writes after the chosen revision in %v", s)
	case s.writesAfter(state.Index, state.Term) && s.entry(state.Index+1) != nil:
		n := 0
		for _, e := range s.after(state.Index) {
			if apply.IsClientWrite(e) {
				n++
			}
		}
		return fmt.Sprintf("the last %d of the writes in %v", n, s)
	case s.writesAfter(state.Index, state.Term):
		return fmt.Sprintf("any writes after entry %d in %v, which ends at entry %d", state.Index, s, s.Index)
	case !chosen.covers(s):
		return fmt.Sprintf("any writes that only %v has", s)
	}
	return ""
}
