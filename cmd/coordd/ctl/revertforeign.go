package ctl

// This file names the writes of another cluster that revert --only-missing does not copy.

import (
	"bytes"
	"strings"

	"github.com/coordd/coordd/admin/revert"
	"github.com/coordd/coordd/pkg/keytext"
)

// maxExamples is the number of keys that a warning names.
const maxExamples = 10

// keySample counts keys, and has the first ones.
type keySample struct {
	count    int64
	examples []string
}

func (s *keySample) add(key []byte) {
	s.count++
	if len(s.examples) < maxExamples {
		s.examples = append(s.examples, keytext.Key(key))
	}
}

// uncopied has the keys that stay as they are, although the snapshot may have a newer write of them.
type uncopied struct {
	// lastRevision is that of the snapshot. A key that was created after it cannot have been deleted there.
	lastRevision int64
	updated      keySample
	deleted      keySample
}

func (u *uncopied) note(d revert.Difference) {
	if d.Action != revert.Kept || d.Now == nil {
		return
	}
	// A key whose session a rebuild has ended differs only in its lease.
	if d.Old != nil && !bytes.Equal(d.Old.Value, d.Now.Value) {
		u.updated.add(d.Key)
	} else if d.Old == nil && d.Now.CreateRevision <= u.lastRevision {
		u.deleted.add(d.Key)
	}
}

// warnOfOtherCluster prints the warnings about a snapshot of another cluster.
func (r *reverting) warnOfOtherCluster() {
	r.cmd.PrintErrln("Warning: the snapshot is from another cluster, or from before a restore of this one. " +
		"Check the file and --endpoints.")
	if keys := r.report.uncopied.updated; keys.count > 0 {
		r.cmd.PrintErrf("Warning: the snapshot has other values for %s, which may be newer or older, and are not copied: %s. "+
			"`coordd history KEY` shows whether this cluster has changed one. "+
			"To compare and copy it, revert that key without --prefix and --only-missing.\n",
			keyCount(keys.count), strings.Join(keys.examples, ", "))
	}
	if keys := r.report.uncopied.deleted; keys.count > 0 {
		r.cmd.PrintErrf("Warning: the snapshot lacks %s, which its cluster may have deleted. Deletions are not copied: %s.\n",
			keyCount(keys.count), strings.Join(keys.examples, ", "))
	}
}
