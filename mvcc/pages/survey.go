package pages

import (
	"math"
	"slices"
)

// Survey finds the pages that a file uses, and reads few leaves of the rows for that.
//
// The branch pages show where each leaf begins. Only its header shows where it ends. The room of a
// leaf is the distance to the next page in use. A survey skips a leaf whose room is one page, or
// whose room is its known size. It checks all other leaves. So a page counts as free only after a
// check of the page in use before it.
//
// A survey also relies on the format of rows: each key of a branch is a row key. So its failure proves
// no damage of the pages. Only the full check does.
//
// The survey for a saved index frees no page. It only collects sizes, and wrong ones do no harm ([Sizes]).
// So it also skips a leaf of a known size before free pages, and reads only the headers of the others. If a
// defragmentation has just left hardly any free pages, it assumes that these leaves fill their room.
type Survey struct {
	Walk
	Known     Sizes
	SizesOnly bool // the survey is for a saved index
	// Dense means that the file is new, and has hardly any free pages. It matters only with SizesOnly.
	Dense bool

	leaves *Leaves
}

// NewSurvey returns a survey of f. The caller calls Check, and then Leaves. isKey reports whether a key is that of a
// row, which must fit into a [Key]. checkRow checks a row with such a key, unless SizesOnly is set.
func NewSurvey(f File, isKey func(key []byte) bool, checkRow func(key, row []byte) error) *Survey {
	leaves := &Leaves{file: f, isKey: isKey, checkRow: checkRow}
	return &Survey{
		Walk:   Walk{File: f, skipRows: true, skipFree: true},
		leaves: leaves,
	}
}

// Leaves lists the leaves of the rows, and records that their pages are in use. It calls pace before each batch of
// leaves that it reads, with their size in bytes if each has one page. The error of pace is the result.
func (s *Survey) Leaves(pace func(n int) error) (*Leaves, error) {
	if err := TrapFaults(s.listLeaves); err != nil {
		return nil, err
	}
	l := s.leaves
	var unknown []int
	for i := range l.List {
		f := &l.List[i]
		f.room = uint32(min(s.used.Next(f.Page+1, s.End)-f.Page, math.MaxUint32))
		// The backend reads the first and the last leaf at once, and commits replace the last one.
		if i == 0 || i == len(l.List)-1 || s.mustRead(i) {
			unknown = append(unknown, i)
		}
	}
	read := l.Check
	if s.SizesOnly {
		read = l.measure
	}
	for batch := range slices.Chunk(l.byPage(unknown), Batch) {
		if err := pace(len(batch) * int(s.pageSize)); err != nil {
			return nil, err
		}
		if err := read(batch); err != nil {
			return nil, err
		}
	}
	for i := range l.List {
		if err := s.use(l.List[i].Page+1, uint64(l.List[i].Size())-1); err != nil {
			return nil, err
		}
	}
	return l, nil
}

// mustRead reports whether the size of leaf i must come from the leaf itself.
func (s *Survey) mustRead(i int) bool {
	f := &s.leaves.List[i]
	if f.room == 1 || s.Known.has(s.leaves.node(i), f.room) {
		return false
	}
	if s.SizesOnly {
		// Another leaf with the same bounds may have taken the place, so no page may be freed because of this size.
		f.span.Store(s.Known.recall(s.leaves.node(i), f.room))
	}
	return !s.SizesOnly || f.span.Load() == 0 && !s.Dense
}

// listLeaves checks the branches of the rows, and lists their leaves. It counts them first, because a growing list
// would take longer than all the rest.
func (s *Survey) listLeaves() error {
	var parents []node
	var count uint64
	err := s.rowBranches(func(n node, lowest bool) error {
		if lowest {
			parents, count = append(parents, n), count+uint64(n.page.count())
		}
		return nil
	}, s.list)
	s.leaves.List = slices.Grow(s.leaves.List, int(min(count, s.End)))
	for i := 0; err == nil && i < len(parents); i++ {
		err = parents[i].eachChild(s.list)
	}
	return err
}

func (s *Survey) list(leaf node) error {
	if leaf.low != nil && !s.leaves.isKey(leaf.low) {
		return damaged("page %d has a malformed row key %x", leaf.id, leaf.low)
	}
	s.leaves.List = append(s.leaves.List, Leaf{Low: KeyOf(leaf.low), Page: leaf.id})
	return s.use(leaf.id, 1)
}
