package splitbrain

import (
	"errors"
	"fmt"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/cluster/lineage"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/vfs"
)

// This file decides about a member whose other files are damaged, see server/boot.

// Identity names a member and its cluster. The record repeats it from the WAL and the data file, since
// either may become unreadable. A field is zero if it is unknown.
type Identity struct {
	Member  uint64   `json:"member"`
	Cluster uint64   `json:"cluster"`
	Origin  uint64   `json:"origin,omitempty"`
	Others  []string `json:"others,omitempty"` // the peer URLs of the other members
}

// identityOf returns the identity in a member's own peer info.
func identityOf(c *peerInfo) Identity {
	id := Identity{Member: c.MemberId, Cluster: c.ClusterId, Origin: c.Origin}
	for _, m := range c.Members {
		if m.ID != c.MemberId {
			id.Others = append(id.Others, m.PeerURLs...)
		}
	}
	return id
}

// Former is what the record shows of a member that does not run.
type Former struct {
	Identity
	QuarantineReason string // why the member is quarantined, or ""
	// Predecessor is the cluster whose place that of the member has taken, or nil.
	Predecessor *peerpb.Predecessor
	// Competitor is the peer info of the cluster for which the member is quarantined, or nil.
	Competitor *peerpb.InfoResponse
	spans      []span
}

// Lineage returns the cluster as the record shows it.
func (f Former) Lineage() lineage.Cluster {
	return lineage.Cluster{ID: f.Cluster, Origin: f.Origin, Spans: f.spans}.After(f.Predecessor)
}

// Recall reads the record in a member's directory. The error for a damaged record wraps a vfs.StateDamage.
func Recall(files vfs.FS, dir string) (Former, error) {
	r, err := load(files, dir)
	f := Former{Identity: r.Self, Predecessor: r.Predecessor, spans: r.Spans}
	if r.quarantined() {
		f.QuarantineReason = "it stands aside: " + r.Reason
	}
	if r.Conflict != nil {
		f.Competitor = r.Conflict.Info
	}
	return f, err
}

// CheckSameSide returns an error unless a peer info is that of another member of the same side.
func (f Former) CheckSameSide(c *peerpb.InfoResponse) error {
	own, other := f.Lineage(), lineage.Of(c)
	// Without an origin, the sign of a cluster that has begun anew is that this member has never run in it.
	listed := find(c.Members, f.Member)
	neverRan := own.Origin == 0 && listed != nil && listed.Name == ""
	switch {
	case other.ID != own.ID:
		return fmt.Errorf("it belongs to cluster %v, and not to %v", member.ID(other.ID), member.ID(own.ID))
	case !other.Matches(own), neverRan:
		return errors.New("it belongs to another cluster with the same ids")
	case lineage.ForkTerm(own.Spans, other.Spans) != 0:
		return errors.New("it has committed other entries than this member")
	}
	return nil
}
