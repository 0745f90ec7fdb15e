package splitbrain

// This file stores whether a member in the place of a read replica still invites the former voters, which do not know
// its address. Only [Begin] starts the invitations, so nothing resumes them when the addresses belong to strangers.

import (
	"path/filepath"
	"slices"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/disk/layout"
	"github.com/coordd/coordd/pkg/vfs"
)

// ReplacesReplica reports whether one of urls was the address of a read replica or a learner of the predecessor.
func ReplacesReplica(p *peerpb.Predecessor, urls []string) bool {
	return slices.ContainsFunc(p.GetMembers(), func(m *rpcpb.Member) bool {
		return m.IsLearner && overlap(m.PeerURLs, urls)
	})
}

// Inviting reports whether the cluster has begun in dir, in the place of a replica, and [EndInvitations] has not been
// called since.
func Inviting(files vfs.FS, dir string) bool {
	_, err := files.Stat(filepath.Join(dir, layout.Inviting))
	return err == nil
}

// EndInvitations durably ends the invitations of the member with the directory dir.
func EndInvitations(files vfs.FS, dir string) error {
	return removeFile(files, dir, layout.Inviting)
}
