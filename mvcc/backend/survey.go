package backend

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/coordd/coordd/pkg/schedule"
)

// maxHeight is more levels of branch pages than any file has.
const maxHeight = 32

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
type survey struct {
	checker
	rows   leaves
	lowest []branchPage // the branches above the leaves, in the order of rows
}

// branchPage is a branch whose keys must be ≥ low, and < high unless that is nil.
type branchPage struct {
	id        uint64
	page      []byte
	low, high []byte
}

// surveyRows lists the leaves of the tree at root, and marks their pages as seen. All other pages
// in use must have been seen. pauses may be nil.
func (s *survey) surveyRows(ctx context.Context, root uint64, known leafSizes, pauses *schedule.Pauses) error {
	adviseRandom(s.data)
	s.ahead = nil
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
		for f.room = 1; f.room < math.MaxUint32 && f.id+uint64(f.room) < s.unused && !s.seen[f.id+uint64(f.room)]; {
			f.room++
		}
		// Open reads the first and the last leaf, and commits replace the last one.
		if i == 0 || i == len(s.rows.list)-1 || f.room > 1 && !known.has(s.rows.number(i, f.room)) {
			unknown = append(unknown, i)
		}
	}
	for ; len(unknown) > 0; unknown = unknown[min(leafBatch, len(unknown)):] {
		if err := pause(ctx, pauses); err != nil {
			return err
		}
		if err := s.rows.check(unknown[:min(leafBatch, len(unknown))]); err != nil {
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

// height returns the number of branch pages above the first leaf. It is the same for all leaves.
func (s *survey) height(id uint64) (int, error) {
	for height := range maxHeight {
		p, err := s.span(id)
		if err != nil || native.Uint16(p[8:]) != flagBranch {
			return height, err
		}
		id = native.Uint64(p[pageHeader+8:])
	}
	return 0, damaged("page %d is below too many branches", id)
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
	if err := s.descend(root, nil, nil, height); err != nil {
		return err
	}
	n := uint64(0)
	for _, b := range s.lowest {
		n += uint64(native.Uint16(b.page[10:]))
	}
	s.rows.list = make([]leaf, 0, min(n, s.unused))
	for _, b := range s.lowest {
		if err := s.children(b, func(id uint64, low, _ []byte) error { return s.add(id, low) }); err != nil {
			return err
		}
	}
	return nil
}

// descend checks the upper branch pages of a subtree, and adds its lowest ones to s.lowest.
func (s *survey) descend(id uint64, low, high []byte, height int) error {
	p, err := s.page(id)
	if err != nil {
		return err
	}
	if native.Uint16(p[8:]) != flagBranch {
		return damaged("page %d is not a branch", id)
	}
	b := branchPage{id, p, low, high}
	if height == 1 {
		s.lowest = append(s.lowest, b)
		return nil
	}
	r := readAhead{data: s.data}
	for _, at := range r.childPages(p, int(native.Uint16(p[10:])), s.pageSize) {
		r.blocks = append(r.blocks, at/block)
	}
	r.fetch()
	return s.children(b, func(child uint64, from, to []byte) error { return s.descend(child, from, to, height-1) })
}

// children checks the branch b, and calls below for each child.
func (s *survey) children(b branchPage, below func(id uint64, low, high []byte) error) error {
	first := b.low != nil
	return s.branch(b.id, b.page, b.low, b.high, func(child uint64, from, to []byte) error {
		if first && string(from) != string(b.low) { // a search would not find the rows in between
			return damaged("page %d begins with another key than its parent has", b.id)
		}
		first = false
		return below(child, from, to)
	})
}

// add lists the leaf at page id. low is its first key, or nil if it is the only leaf.
func (s *survey) add(id uint64, low []byte) error {
	first, ok := DecodeRowKey(low)
	if !ok && low != nil {
		return damaged("page %d has a malformed row key %x", id, low)
	}
	if id < 2 || id >= s.unused {
		return damaged("page %d is out of bounds", id)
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
	data, unmap, err := mapFile(db.file, tx.Size())
	if err != nil {
		return nil, err
	}
	defer unmap()
	s := &survey{checker: checker{data: data, pageSize: uint64(db.pageSize), ahead: newReadAhead(data), skipRows: true}}
	s.unused = uint64(tx.Size()) / s.pageSize
	s.seen = make([]bool, s.unused)
	root := uint64(tx.Cursor().Bucket().Root())
	if err := guard(func() error { return s.bucket(root) }); err != nil {
		return nil, err
	}
	err = s.surveyRows(ctx, s.rowsRoot, known, pauses)
	if errors.Is(err, errDamaged) {
		return nil, s.confirm(root, err)
	}
	if err != nil {
		return nil, err
	}
	return s.rows.sizes(), nil
}

// confirm checks all pages below root after the survey has failed. It returns the damage that this check finds.
// If there is none, only an assumption of the survey is wrong, and the error is not errDamaged.
func (s *survey) confirm(root uint64, failure error) error {
	c := checker{data: s.data, pageSize: s.pageSize, unused: s.unused, ahead: newReadAhead(s.data), seen: make([]bool, s.unused)}
	if err := guard(func() error { return c.bucket(root) }); err != nil {
		return err
	}
	return fmt.Errorf("its pages pass the full check, but not the survey (%s); a defragmentation may help",
		strings.TrimPrefix(failure.Error(), errDamaged.Error()+": "))
}
