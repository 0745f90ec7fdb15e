package recovery

import (
	"bytes"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/internal/standing"
	"github.com/coordd/coordd/pkg/vfs"
)

// contains returns an error if other has committed entries that s lacks. That happens after a member has
// started from an old copy of its disk.
func (s *source) contains(other *source) error {
	if s == other {
		return nil
	}
	term, err := standing.Diverged(vfs.OS(), s.files, other.files)
	if err != nil {
		return err
	}
	lacks := func(e *raftpb.Entry) bool { return e.GetIndex() <= other.committed && s.contradicts(e) }
	if term == 0 && other.committed <= s.index && !slices.ContainsFunc(other.log, lacks) {
		return nil
	}
	return fmt.Errorf("%s and %s have committed different entries, so each may have acknowledged writes that the other lacks; "+
		"name only the directory whose data shall continue, and keep the other one", s.dir, other.dir)
}

// contradicts reports whether the WAL has another entry with the index of e.
func (s *source) contradicts(e *raftpb.Entry) bool {
	if len(s.log) == 0 || e.GetIndex() < s.log[0].GetIndex() || e.GetIndex() > s.log[len(s.log)-1].GetIndex() {
		return false
	}
	own := s.log[e.GetIndex()-s.log[0].GetIndex()]
	return own.GetTerm() != e.GetTerm() || !bytes.Equal(own.GetData(), e.GetData())
}
