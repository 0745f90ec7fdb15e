package splitbrain

import (
	"path/filepath"
	"slices"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/member"
)

// This file decides which of two processes with the same member id is the member.

// maxDuplicates limits the duplicates that a member remembers. Those that it has not seen for the longest time are
// dropped.
const maxDuplicates = 16

// watchDuplicates is how long a member asks whether a silent duplicate runs. Copies that have formed a cluster of their
// own do not call.
const watchDuplicates = 24 * time.Hour

// duplicate is another process with the data of this member, which this member has met as the original.
type duplicate struct {
	URLs []string `json:"urls"`
	Dir  string   `json:"dir,omitempty"` // its data directory, if it knows that it is a copy
	Seen int64    `json:"seen"`          // Unix time of the last meeting, rounded down to the hour to save writes
}

// isDuplicate reports whether an answer comes from another process with a copy of our data. A wiped machine can have
// the same ids, but has no entries.
func (f facts) isDuplicate(a answer) bool {
	c := a.Info
	if c == nil || c.Process == f.self.Process || c.MemberId != f.self.MemberId || c.Blank {
		return false
	}
	return sameOrigin(f.self, c)
}

// storedURLs returns the peer URLs that the cluster has stored for this member, according to the member of our side
// that knows the most changes. It returns nil for a lone member, whose copies reach no cluster.
func (f facts) storedURLs(own clusterView) []string {
	latest := f.self
	for _, a := range own[1:] {
		if a.Info.Changes > latest.Changes && f.evidence(a) && find(a.Info.Members, f.self.MemberId) != nil {
			latest = a.Info
		}
	}
	if len(latest.Members) == 1 {
		return nil
	}
	return find(latest.Members, f.self.MemberId).GetPeerURLs()
}

// original returns the address of the process of which this member is a copy, or "". presumed is true if that
// process has not answered there. An operator may then have stored the address to move this member, so the move
// ends the verdict.
func (f facts) original(own clusterView) (url string, presumed bool) {
	if f.copyOf != "" && !(f.presumed && slices.Contains(f.self.PeerUrls, f.copyOf)) || f.fresh {
		return f.copyOf, f.presumed
	}
	stored, silent := f.storedURLs(own), true
	for _, a := range f.answers {
		if a.Info == nil || !slices.Contains(stored, a.URL) {
			continue
		}
		// If duplicates have the same flags, the address may lead to both. The leader calls only one.
		if silent = false; f.isDuplicate(a) && !a.Info.Copy && (!overlap(a.Info.PeerUrls, f.self.PeerUrls) || hasLeader(a) && f.self.Leader == 0) {
			return a.URL, false
		}
	}
	// The cluster has chosen a duplicate since this member met it.
	if silent && !f.self.Served && !overlap(stored, f.self.PeerUrls) && slices.ContainsFunc(f.duplicates, func(t duplicate) bool { return overlap(t.URLs, stored) }) {
		return stored[0], true
	}
	return "", false
}

// updateDuplicates returns the duplicates after a round at the time now, the latest first. answering is the number of
// those at the start of the list that have answered in the round.
func (f facts) updateDuplicates(now time.Time) (all []duplicate, answering int) {
	add := func(t duplicate) {
		known := slices.ContainsFunc(all, func(o duplicate) bool { return overlap(o.URLs, t.URLs) })
		if !known && !overlap(t.URLs, f.self.PeerUrls) && len(all) < maxDuplicates {
			all = append(all, t)
		}
	}
	for _, a := range f.answers {
		if f.isDuplicate(a) && len(a.Info.PeerUrls) > 0 {
			add(duplicate{URLs: a.Info.PeerUrls, Dir: a.Info.CopyDir, Seen: now.Truncate(time.Hour).Unix()})
		}
	}
	answering = len(all)
	for _, t := range f.duplicates {
		add(t)
	}
	return all, answering
}

// Original returns the address at which the original has answered if this member is a copy, and otherwise "".
func (det *Detector) Original() string { return det.state.Load().original }

// Copies returns the other processes with the data of this member that it has met.
func (det *Detector) Copies() (all []*coorddpb.MemberCopy) {
	s := det.state.Load()
	for i, t := range s.duplicates {
		all = append(all, &coorddpb.MemberCopy{
			PeerUrls: slices.Clone(t.URLs),
			DataDir:  t.Dir,
			SeenUnix: t.Seen,
			Runs:     i < s.answering,
		})
	}
	return all
}

// Asked records a question of another process. If that has the id of this member, the next round asks back.
func (det *Detector) Asked(r *peerpb.InfoRequest) {
	if r.CallerId == 0 {
		return
	}
	self := det.o.Self()
	if urls, err := member.ParsePeerURLs(r.CallerUrls); err == nil && r.CallerId == self.MemberId && !overlap(urls, self.PeerUrls) {
		det.Called(urls, false, false)
	}
}

// absolute returns a path that does not depend on the working directory.
func absolute(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		return abs
	}
	return path
}
