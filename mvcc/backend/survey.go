package backend

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/coordd/coordd/pkg/schedule"
)

// survey finds the pages that a file uses, and reads few leaves of BucketKey for that.
//
// The branch pages tell where each leaf begins. Only its header tells where it ends. The room of a
// leaf is the distance to the next page in use. A survey skips a leaf whose room is one page, or
// whose room is its known size. It checks all other leaves. So a page counts as free only after a
// check of the page in use before it.
//
// A survey also relies on shapes that bbolt does not promise: each key of a branch is a row key, and
// the first key of a branch equals that in its parent. So its failure proves no damage. Only the full
// check does.
//
// The survey for a saved index frees no page. It only collects sizes, and wrong ones do no harm (leafSizes).
// So it also skips a leaf of a known size before free pages, and reads only the headers of the others. If a
// defragmentation has just left hardly any free pages, it assumes that these leaves fill their room.
type survey struct {
	checker
	rows      leaves
	sizesOnly bool // the survey is for a saved index
	dense     bool // with sizesOnly: the file is new, and has hardly any free pages
}

// denseRatio is the size of a dense file divided by the most free space in it. A start may take that space for used.
const denseRatio = 128

// mustRead reports whether the size of leaf i must come from the leaf itself.
func (s *survey) mustRead(i int, known leafSizes) bool {
	if room := s.rows.list[i].room; room == 1 || known.has(s.rows.number(i, room)) {
		return false
	}
	return !s.sizesOnly || !s.rows.recall(i, known) && !s.dense
}

// surveyRows lists the leaves of the tree at root, and marks their pages as seen. All other pages
// in use must have been seen. pauses may be nil.
func (s *survey) surveyRows(ctx context.Context, root uint64, known leafSizes, pauses *schedule.Pauses) error {
	s.exact = true
	s.rows.data, s.rows.pageSize, s.rows.unused = s.data, s.pageSize, s.unused
	if root == 0 {
		return nil
	}
	if err := guard(func() error { return s.listLeaves(root) }); err != nil {
		return err
	}
	var unknown []int
	for i := range s.rows.list {
		f := &s.rows.list[i]
		for f.room = 1; f.room < math.MaxUint32 && f.id+uint64(f.room) < s.unused && !s.seen.has(f.id+uint64(f.room)); {
			f.room++
		}
		// Open reads the first and the last leaf, and commits replace the last one.
		if i == 0 || i == len(s.rows.list)-1 || s.mustRead(i, known) {
			unknown = append(unknown, i)
		}
	}
	s.rows.sortByPage(unknown)
	read := s.rows.check
	if s.sizesOnly {
		read = s.rows.measure
	}
	for ; len(unknown) > 0; unknown = unknown[min(leafBatch, len(unknown)):] {
		if err := pause(ctx, pauses); err != nil {
			return err
		}
		if err := read(unknown[:min(leafBatch, len(unknown))]); err != nil {
			return err
		}
	}
	for i := range s.rows.list {
		f := &s.rows.list[i]
		if err := s.reach(f.id+1, f.id+uint64(f.size())); err != nil {
			return err
		}
	}
	return nil
}

// pause leaves processor time to others if pauses is not nil. It returns an error if ctx has ended.
func pause(ctx context.Context, pauses *schedule.Pauses) error {
	if pauses != nil {
		pauses.Check(ctx)
	}
	return context.Cause(ctx)
}

// listLeaves checks the branch pages of the tree at root, and lists its leaves. It counts them
// first, because a growing list would take longer than all the rest.
func (s *survey) listLeaves(root uint64) error {
	height, err := s.height(root)
	if err != nil {
		return err
	}
	if height == 0 {
		return s.add(root, nil)
	}
	var lowest []subtree
	n := uint64(0)
	err = s.descend(subtree{id: root}, height, func(t subtree) error {
		lowest, n = append(lowest, t), n+uint64(t.count())
		return nil
	})
	if err != nil {
		return err
	}
	s.rows.list = make([]leaf, 0, min(n, s.unused))
	add := func(id uint64, low, _ []byte) error { return s.add(id, low) }
	for _, t := range lowest {
		if err := s.branch(t.id, t.page, t.low, t.high, add); err != nil {
			return err
		}
	}
	return nil
}

// add lists the leaf at page id. low is its first key, or nil if it is the only leaf.
func (s *survey) add(id uint64, low []byte) error {
	first, ok := DecodeRowKey(low)
	if !ok && low != nil {
		return damaged("page %d has a malformed row key %x", id, low)
	}
	if err := s.inBounds(id); err != nil {
		return err
	}
	s.rows.list = append(s.rows.list, leaf{low: first, id: id})
	return s.reach(id, id+1)
}

// surveyNow returns the sizes of the leaves as of the last commit.
func (b *Backend) surveyNow(ctx context.Context, known leafSizes, pauses *schedule.Pauses) (leafSizes, error) {
	db, tx, err := b.beginRead()
	if err != nil {
		return nil, err
	}
	defer db.end(tx)
	s, stats := &survey{checker: txChecker(db, tx), sizesOnly: true}, db.Stats()
	s.dense = b.index.defragmented.Swap(false) && uint64(stats.FreePageN+stats.PendingPageN)*denseRatio < s.unused
	s.skipRows = true
	if err := guard(s.file); err != nil {
		return nil, err
	}
	err = s.surveyRows(ctx, s.rowsRoot, known, pauses)
	if errors.Is(err, errDamaged) {
		return nil, confirm(newSweep(ctx, txChecker(db, tx), paused(ctx, pauses)), err)
	}
	if err != nil {
		return nil, err
	}
	return s.rows.sizes(), nil
}

// confirm checks all pages after a survey has failed. It returns the damage that this check finds.
// If there is none, only an assumption of the survey is wrong, and the error is not errDamaged.
func confirm(full *sweep, failure error) error {
	if err := full.run(); err != nil {
		return err
	}
	return fmt.Errorf("its pages pass the full check, but not the survey (%s); a defragmentation may help",
		strings.TrimPrefix(failure.Error(), errDamaged.Error()+": "))
}
