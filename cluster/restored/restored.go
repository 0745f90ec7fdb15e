// Package restored stores what a restore or a recovery leaves for the first members of the new cluster.
//
// This package is not a supported API: programs should use client or embed.
//
// A [Seed] marks a directory whose member belongs to no cluster yet. While the file of a seed exists, no Raft has run
// there. `coordd rejoin` writes one with a [Rejoin]. Releases up to 0.9.0 also wrote one beside the data that they
// restored for a member with --join. Such members bootstrap as usual, if the name of the seed is equal for all.
//
// [Replicas] lists the replicas of the earlier cluster, which a restore and a recovery do not take over.
//
// Both are state files (vfs.WriteState) in the member's directory. The package has no goroutines and no locks.
package restored

import (
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/vfs"
)

// SeedPrefix begins the name of each [Seed], and no position in an archive.
const SeedPrefix = "the restored state "

// Seed describes restored data. The fields after Name are those of datadir.New, whose ClockSetsLevel is the opposite of
// KeepLevel.
type Seed struct {
	Name      string `json:"name"` // identifies the data and the other fields
	Successor bool   `json:"successor"`
	Clock     string `json:"clock,omitempty"`
	KeepLevel bool   `json:"keepLevel,omitempty"`
	// Rejoin is set in place of all other fields if the directory has no data.
	Rejoin *Rejoin `json:"rejoin,omitempty"`
}

// Check implements vfs.StateValue.
func (s Seed) Check() error {
	if s.Name == "" && s.Rejoin == nil {
		return errors.New("it does not name the restored data")
	}
	return nil
}

// ReadSeed returns the seed in a member's directory, or the zero value if there is none.
func ReadSeed(files vfs.FS, dir string) (Seed, error) {
	s, _, err := vfs.ReadState[Seed](files, filepath.Join(dir, layout.Seed))
	return s, err
}

// Replicas are those of the cluster whose place another one has taken.
type Replicas struct {
	Since   time.Time        `json:"since"`
	Members []*member.Member `json:"members"`
}

// Check implements vfs.StateValue.
func (Replicas) Check() error { return nil }

// NoteReplicas stores the replicas among the old members, if the new cluster has a peer URL of the old one. A copy at
// other addresses leaves nobody behind.
func NoteReplicas(files vfs.FS, dir string, old []*member.Member, urls []string) error {
	taken := func(m *member.Member) bool {
		return slices.ContainsFunc(m.PeerURLs, func(u string) bool { return slices.Contains(urls, u) })
	}
	left := slices.DeleteFunc(slices.Clone(old), func(m *member.Member) bool { return !m.IsReplica || taken(m) })
	if len(left) == 0 || !slices.ContainsFunc(old, taken) {
		return nil
	}
	return vfs.WriteState(files, filepath.Join(dir, layout.FormerReplicas), Replicas{time.Now(), left})
}

// ReadReplicas returns what NoteReplicas has stored, or the zero value.
func ReadReplicas(files vfs.FS, dir string) (Replicas, error) {
	r, _, err := vfs.ReadState[Replicas](files, filepath.Join(dir, layout.FormerReplicas))
	return r, err
}
