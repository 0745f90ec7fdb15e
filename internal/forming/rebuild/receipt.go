package rebuild

// This file has the receipt that a rebuild leaves in the directory of its member.

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"unicode/utf8"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/disk/layout"
	"github.com/coordd/coordd/internal/disk/statefile"
)

// receiptFile is the name of the receipt in the directory of a rebuilt member.
const receiptFile = layout.Rebuilt

// receipt lets a second command recognize the work of the first.
type receipt struct {
	// Request stands for the sources and choices on the command line.
	Request string `json:"request"`
	// RawRequest is the result of [rawIfInvalid] for Request. MarshalJSON sets it.
	RawRequest []byte `json:"raw_request,omitempty"`
	// Inputs has the digests of [rebuilding.inputs]. Release 0.8 does not store it.
	Inputs []string `json:"inputs,omitempty"`
	// Replaced has the last files with which a member has run on this machine, or is empty.
	Replaced string `json:"replaced,omitempty"`
	// Undo is set if the rebuild was an undo.
	Undo bool `json:"undo,omitempty"`
	Plan Plan `json:"plan"`
	// LastWrite is the index after which the source had no write of a client, or 0 if that is unknown.
	LastWrite uint64 `json:"last_write,omitempty"`
}

// errSourceMissing is the error for the path of a source at which there are no files.
var errSourceMissing = errors.New("correct the path, or mount its volume")

// inputs returns the sources that decide which data the new cluster gets.
func (r *rebuilding) inputs() []*Source {
	if r.explicit != nil {
		return []*Source{r.explicit}
	}
	return r.sources
}

// digest tells the state of a source from other states. It is the same wherever and whenever the files were copied.
func (s *Source) digest() string {
	// A replay up to a revision has the same result however far the archive reaches.
	state := fmt.Sprint(s.Origin, cmp.Or(uint64(s.replay.Revision), s.replay.Until))
	if s.Kind != Archive {
		state = fmt.Sprint(s.Origin, s.Index, s.Term, s.Revision, s.Time.UnixMilli())
		for _, m := range s.members {
			state += " " + m.ID.String()
		}
	}
	return fmt.Sprintf("%.12x", sha256.Sum256([]byte(state)))
}

// findsOtherData reports whether the command that has left a receipt would now read data that it did not read then.
// Sources that have vanished since do not count, nor do backups that cannot be listed.
func (r *rebuilding) findsOtherData(ctx context.Context, before *receipt) (bool, error) {
	if before.Inputs == nil || r.Undo {
		return false, nil
	}
	again := *r
	again.sources = slices.Clone(r.sources)
	again.replaced = before.Replaced
	defer func() { closeAll(again.sources[1:]) }()
	for _, d := range r.From {
		if _, err := again.addPath(ctx, d); err != nil && !errors.Is(err, errSourceMissing) {
			return false, err
		}
	}
	switch err := again.addKeptAndUsed(ctx); {
	case errors.Is(err, errSourceMissing):
		return false, nil
	case err != nil:
		return false, err
	case again.explicit == nil && again.addBackups(ctx) != nil:
		// The backups no longer offer the chosen state.
		return false, context.Cause(ctx)
	}
	return slices.ContainsFunc(again.inputs(), func(s *Source) bool {
		isResult := s == r.own || sameFile(s.data, r.Dir.Data())
		unlisted := s.Kind == Archive && len(again.timelines) == 0 || s.Path == r.BackupDir
		return hasData(s) && !isResult && !unlisted && !slices.Contains(before.Inputs, s.digest())
	}), nil
}

// sameFile reports whether two paths exist and name the same file.
func sameFile(a, b string) bool {
	x, errA := os.Stat(a)
	y, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(x, y)
}

// rawIfInvalid returns the bytes of a text with invalid UTF-8, which a string in JSON would lose, and otherwise nil.
func rawIfInvalid(text string) []byte {
	if utf8.ValidString(text) {
		return nil
	}
	return []byte(text)
}

// MarshalJSON implements [json.Marshaler].
func (r receipt) MarshalJSON() ([]byte, error) {
	type fields receipt
	r.RawRequest = rawIfInvalid(r.Request)
	return json.Marshal(fields(r))
}

// Check implements statefile.Value.
func (r receipt) Check() error {
	if r.Plan.Chosen == nil {
		return errors.New("it names no source")
	}
	return nil
}

// readReceipt returns the receipt of the member in a directory, or nil. unused reports whether it has never served.
func readReceipt(d datadir.Dir, own *Source) (_ *receipt, unused bool) {
	r, found, err := statefile.Read[receipt](d.FS, filepath.Join(d.Member(), receiptFile))
	if !found || err != nil || r.Plan.Member != own.id {
		return nil, false
	}
	r.Request = cmp.Or(string(r.RawRequest), r.Request)
	// A member gets its origin with its first entries.
	return &r, own.Origin == 0 && own.Problem == "" && !own.damagedWAL && !own.Running
}

// unusedResult describes the directory of a rebuilt member that has never served. It belongs to no cluster yet, so it
// stands for the data from which it was built. The result takes over the files of dir.
func (r *receipt) unusedResult(dir *Source) *Source {
	from := r.Plan.Chosen
	s := &Source{
		Kind:      Directory,
		Path:      dir.Path,
		Origin:    from.Origin,
		Index:     from.Index,
		Term:      from.Term,
		Revision:  dir.Revision,
		Time:      dir.Time,
		Problem:   fmt.Sprintf("it is the unused result of a rebuild from %v, so name that source again", from),
		Empty:     dir.Empty,
		builtFrom: from,
		raftLog:   raftLog{committed: dir.committed, lastWrite: r.LastWrite},
		identity:  identity{id: dir.id, record: dir.record, barred: dir.barred},
		tables:    dir.tables,
		dataFile:  dir.dataFile,
	}
	// Its only member is the new one. Those of the old cluster are in the record.
	s.members = nil
	s.record.Predecessor = nil
	for _, m := range dir.record.Predecessor.GetMembers() {
		s.record.Others = append(s.record.Others, m.GetPeerURLs()...)
	}
	return s
}
