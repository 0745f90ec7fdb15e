package splitbrain

// This file stores whether a member in the place of a read replica still calls the former voters, which do not know
// its address. Only [Begin] starts the calls, so nothing resumes them when the addresses belong to strangers.

import (
	"path/filepath"
	"slices"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/datadir/layout"
	"github.com/coordd/coordd/pkg/vfs"
)

// ReplacesReplica reports whether one of urls was the address of a read replica or a learner of the predecessor.
func ReplacesReplica(p *peerpb.Predecessor, urls []string) bool {
	return slices.ContainsFunc(p.GetMembers(), func(m *rpcpb.Member) bool {
		return m.IsLearner && overlap(m.PeerURLs, urls)
	})
}

// Calling reports whether the cluster has begun in dir, in the place of a replica, and [EndCalls] has not been
// called since.
func Calling(files vfs.FS, dir string) bool {
	_, err := files.Stat(filepath.Join(dir, layout.Inviting))
	return err == nil
}

// EndCalls durably ends the calls of the member with the directory dir.
func EndCalls(files vfs.FS, dir string) error {
	return removeFile(files, dir, layout.Inviting)
}
