package rebuild

// This file finds the users and roles at the end of an archive from which an earlier state was built.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/archive/replay"
	"github.com/coordd/coordd/pkg/advice"
	"github.com/coordd/coordd/pkg/keytext"
)

// laterRetries limits the wait for a failing archive. It is short, because the restore does not need these entries.
const laterRetries = 20 * time.Second

// laterLimit is the time for reading those entries, since the cluster is down meanwhile. The plan names the rest.
// Tests lower it.
var laterLimit = time.Minute

// readLaterAccess gives a chosen archive its last users and roles, unless another source shows them. state is what was
// built from it. An earlier state is often chosen because later entries are damaged, so those are no error.
func (r *rebuilding) readLaterAccess(ctx context.Context, chosen, state *Source) error {
	if chosen.Kind != Archive || state.Index >= chosen.Index || !slices.Contains(r.newer(chosen, state), chosen) {
		return nil
	}
	r.stage("reading the later changes of users and roles")
	if r.Retrying != nil {
		ctx = archive.WithRetries(ctx, laterRetries, r.Retrying)
	}
	limited, cancel := context.WithTimeoutCause(ctx, laterLimit, fmt.Errorf("that takes longer than %v", laterLimit))
	defer cancel()
	if last, err := chosen.followAccess(limited, r.Archive, state); err != nil {
		reason := keytext.OneLine(advice.WithoutRemedy(err).Error())
		chosen.unread = fmt.Sprintf("the entries after %d of %v, which cannot be read (%s)", last, chosen, reason)
	}
	return context.Cause(ctx)
}

// followAccess applies the later entries of the archive s to the tables of state, in memory. It returns the index of
// the last entry that the users and roles of s include.
func (s *Source) followAccess(ctx context.Context, a *archive.Archive, state *Source) (last uint64, _ error) {
	last = state.Index
	m, err := openTables(state.data)
	if err != nil {
		return last, err
	}
	defer m.Close() // error ignored: The file is only read.
	err = replay.EachEntry(ctx, a, s.replay.Window, last, func(e *raftpb.Entry) error {
		applyToTables(m, e)
		if err := cmp.Or(context.Cause(ctx), m.Err()); err != nil {
			return err
		}
		last++
		return nil
	})
	s.access = m.Auth.Current()
	return last, err
}
