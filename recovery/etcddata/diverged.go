package etcddata

import (
	"bytes"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/cluster/splitbrain"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/vfs"
)

// contains returns an error if other has committed entries that s lacks. That happens after a member has
// started from an old copy of its disk. In etcd, a restore and --force-new-cluster keep the ids, too.
func (s *source) contains(other *source) error {
	if s == other {
		return nil
	}
	term, err := splitbrain.Diverged(vfs.OS(), s.files, other.files)
	if err != nil {
		return err
	}
	lacks := func(e *raftpb.Entry) bool { return e.GetIndex() <= other.committed && s.contradicts(e) }
	if term == 0 &&
		other.committed <= s.index &&
		!slices.ContainsFunc(other.log, lacks) &&
		(s.etcd == nil || !s.etcd.excludes(other.etcd)) {
		return nil
	}
	return fmt.Errorf("%s and %s have committed different entries, "+
		"so each may have acknowledged writes that the other lacks; "+
		"name only the directory whose data you want to use, and keep the other one", s.dir, other.dir)
}

// contradicts reports whether the WAL has another entry with the index of e.
func (s *source) contradicts(e *raftpb.Entry) bool {
	if len(s.log) == 0 || e.GetIndex() < s.log[0].GetIndex() || e.GetIndex() > s.log[len(s.log)-1].GetIndex() {
		return false
	}
	own := s.log[e.GetIndex()-s.log[0].GetIndex()]
	return own.GetTerm() != e.GetTerm() || !bytes.Equal(own.GetData(), e.GetData())
}

// excludes reports whether the data of two members of etcd show that e is not a later state of other. That
// also works if their WALs have no index in common.
func (e *Etcd) excludes(other *Etcd) bool {
	if other.Revision > max(e.Revision, 1)+int64(len(e.source.entries)) ||
		other.Commit == other.Index && slices.Contains(other.removed, e.ID) && !slices.Contains(e.removed, e.ID) {
		return true
	}
	a, b := e.source.file.View(), other.source.file.View()
	defer a.Release()
	defer b.Release()
	common := backend.Revision{Main: min(e.Revision, other.Revision)}
	first, inA := a.Row(common)
	second, inB := b.Row(common)
	return inA && inB && !bytes.Equal(first, second)
}
