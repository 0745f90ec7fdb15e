package mvcc

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math"

	"golang.org/x/sync/errgroup"

	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/mvcc/index"
)

const (
	// saveFraction is the part of the data that must be new before the index is saved again. A start
	// reads about that part, and saving costs at most so many entries for each new row.
	saveFraction = 8
	// rowCost is the number of bytes that take about as long to load as one more row.
	rowCost = 512
	// keyChunk is the number of bytes that are allocated at a time for the keys of new rows.
	keyChunk = 256 << 10
)

// savedIndex describes the last index that the store has saved or loaded.
type savedIndex struct {
	compacted int64
	rows      int64
	appended  backend.Amount // of the backend at that index; negative for rows that Open has read after it
}

// CheckRow returns an error if a row cannot be read. It is for [backend.Options].CheckRow.
func CheckRow(id backend.RowID, row []byte) error {
	_, err := readRow(id, row)
	return err
}

// loadIndex builds the index, and returns the last main revision that has had rows.
func (s *Store) loadIndex(onLive func(key []byte, lease int64)) (last int64, err error) {
	var unreadable error // of a row after the saved index
	err = s.b.ReadIndex(func(r *bufio.Reader) (err error) {
		last, unreadable, err = s.loadSaved(r)
		return err
	})
	if err != nil {
		s.tree, s.saved = nil, savedIndex{compacted: s.compacted}
		if err := s.b.Check(context.Background(), nil); err != nil {
			return 0, err
		}
		last, unreadable = s.load(onLive)
	} else if unreadable == nil && onLive != nil {
		s.visitLeased(onLive)
	}
	if unreadable != nil {
		return 0, fmt.Errorf("data file %s: %w", s.b.Path(), unreadable)
	}
	return last, nil
}

// loadSaved builds the index from what [IndexImage.Write] has written and from the rows after it.
// It returns the last main revision. unreadable is an error of the data file, and err one of r.
func (s *Store) loadSaved(r *bufio.Reader) (last int64, unreadable, err error) {
	var head [2]int64
	if err := binary.Read(r, binary.BigEndian, head[:]); err != nil {
		return 0, nil, err
	}
	rev := head[0]
	if s.compacted > rev { // a key may have been deleted since, and its tombstone removed
		return 0, nil, fmt.Errorf("it ends at revision %d, and the history was compacted at revision %d", rev, s.compacted)
	}
	var newer []index.Change
	var g errgroup.Group
	g.Go(func() (err error) {
		newer, s.saved.appended, err = s.readAfter(rev)
		return err
	})
	last, s.saved.compacted = rev, head[1]
	s.tree, s.saved.rows, err = index.Decode(r, rev)
	if unreadable = g.Wait(); err == nil {
		for _, c := range newer {
			s.tree.Add(c)
			last = max(last, c.Main)
		}
	}
	return last, unreadable, err
}

// readAfter returns the rows after main revision rev, and their amount with negative numbers. The
// rows are sorted by key, and their keys are copied. That makes adding them to the tree faster.
func (s *Store) readAfter(rev int64) (rows []index.Change, minus backend.Amount, err error) {
	v := s.b.View()
	defer v.Release()
	var r run
	var keys []byte
	err = scanChanges(&v, Revision{Main: rev + 1}, backend.EndOf(math.MaxInt64), func(c index.Change, row []byte) {
		if cap(keys)-len(keys) < len(c.Key) {
			keys = make([]byte, 0, max(keyChunk, len(c.Key)))
		}
		keys = append(keys, c.Key...)
		c.Key = keys[len(keys)-len(c.Key):]
		r.add(c)
		minus.Rows, minus.Bytes = minus.Rows-1, minus.Bytes-int64(len(row))
	})
	if err != nil {
		return nil, minus, err
	}
	r.sort(r.shared)
	rows = make([]index.Change, len(r.order))
	for i, k := range r.order {
		rows[i] = *r.at(k)
	}
	return rows, minus, nil
}

// visitLeased calls onLive for each key with a lease.
func (s *Store) visitLeased(onLive func(key []byte, lease int64)) {
	var key []byte
	it := s.tree.Current().Seek(nil)
	for e, _ := it.Next(); e != nil; e, _ = it.Next() {
		if e.Lease() != 0 {
			key = append(key[:0], e.Key()...)
			onLive(key, e.Lease())
		}
	}
}

// IndexImage is the index at one revision, to be saved.
type IndexImage struct {
	s     *Store
	index index.Snapshot
	rev   int64
	saved savedIndex
	mark  uint64
}

// IndexToSave returns the current index if it is time to save it, or else nil. That is so if there is
// no saved index, after a compaction, and when an eighth of the rows or of their bytes is new. New
// rows count from least bytes on. Nothing is saved while a compaction removes rows.
//
// The caller then calls Write, Mark, commits, and calls [backend.Backend.InstallIndex]. Writer only,
// between transactions.
func (s *Store) IndexToSave(least int64) *IndexImage {
	now := s.b.Appended()
	rows, bytes := now.Rows-s.saved.appended.Rows, now.Bytes-s.saved.appended.Bytes
	_, used := s.b.Size()
	grown := rows*rowCost+bytes >= least && (rows*saveFraction >= s.saved.rows || bytes*saveFraction >= used)
	if s.removal != nil || s.b.HasIndex() && s.saved.compacted == s.compacted && !grown {
		return nil
	}
	return &IndexImage{s: s, index: s.tree.Snapshot(), rev: s.rev, saved: savedIndex{compacted: s.compacted, appended: now}}
}

// Write writes the image to a file, see [backend.Backend.WriteIndex]. Any goroutine.
func (i *IndexImage) Write(ctx context.Context) (err error) {
	i.mark, err = i.s.b.WriteIndex(ctx, func(w io.Writer) (err error) {
		if err := binary.Write(w, binary.BigEndian, []int64{i.rev, i.saved.compacted}); err != nil {
			return err
		}
		i.saved.rows, err = i.index.Encode(w)
		return err
	})
	return err
}

// Mark makes the written image the saved index of the data file, with the next commit. Writer only.
func (i *IndexImage) Mark() {
	i.s.b.MarkIndex(i.mark)
	i.s.saved = i.saved
}
