package pages

import (
	"context"
	"io"
	"slices"
)

const (
	// PieceSize is the number of bytes that a sweep reads at a time.
	PieceSize = 1 << 20
	// maxPiece is the size up to which a piece is extended to the end of its last leaf. A larger leaf
	// is read on its own.
	maxPiece = 16 * PieceSize
	// piecesAhead is the number of buffers for pieces.
	piecesAhead = 3
	// paceStep is the least number of bytes between two calls of [Hooks].Pace.
	paceStep = 128 << 10
	// sparseRatio is how many times larger than the needed blocks a file must be, so that asking for
	// these blocks is faster than reading all.
	sparseRatio = 4
	// leafSample is the number of leaves from which the needed blocks are estimated.
	leafSample = 16
)

// Hooks are the hooks of a sweep. Each may be nil. They are called on the goroutine that has started the sweep.
type Hooks struct {
	// Pace is called with the number of bytes that were handled since its last call: from 128 KiB to
	// about 1 MiB, or one large leaf. It may wait. Its error ends the sweep, and is the result.
	Pace func(n int) error
	// Progress is called as often, and at the end, with the offset that was reached and the size of
	// the data.
	Progress func(done, size int64)
	// To receives the file from its beginning, each piece after its check. It never receives the last
	// piece. The caller copies the rest if it accepts the result. Nothing checks that second
	// read, so an image is better written with backend.Snapshot.VerifyOnWrite.
	To io.Writer
}

// Sweep checks a file and visits its contents. After some churn, the leaves lie in no order, and a cursor would wait
// for the disk at each page. So a sweep has two steps:
//
//  1. ListLeaves checks the tables and the branches of the rows, about 1 % of the file. It notes the first page of
//     each leaf.
//  2. ReadLeaves reads the file from its beginning, in pieces that end with a leaf. It checks each leaf, visits its
//     rows, and may then pass the piece on. If it needs only a small part of the file, it requests just those blocks.
//
// A copy for [Hooks].To has the bytes that were checked. A leaf is checked in the buffer that is passed on. Pages that
// are checked outside these buffers have a [copyCheck].
//
// A sweep needs up to three bits for each page, a number for each lowest branch, and three buffers.
type Sweep struct {
	Walk
	Values bool   // Row reads whole rows, not only their ends
	Sizes  *Sizes // if not nil, receives the sizes of the leaves

	// Count is the number of leaves. ListLeaves sets it.
	Count int
	// Ordinal is, during a call of Row, the position of the row's leaf in the order of keys.
	Ordinal int
	// Rest is the last piece of a copy, which Hooks.To does not get. It is valid if ReadLeaves has succeeded.
	Rest []byte

	head   []byte // see SetHead
	ctx    context.Context
	hooks  Hooks
	piece  uint64 // PieceSize, except in tests
	leaves Set    // their first pages
	// ordinals has the ordinal of the first child of each lowest branch.
	ordinals map[uint64]int
	at       uint64 // page that was reached
	unpaced  int    // bytes since the last call of Pace
}

// NewSweep returns a sweep of f, which ends with ctx.
func NewSweep(ctx context.Context, f File, hooks Hooks) *Sweep {
	s := &Sweep{
		ctx:      ctx,
		hooks:    hooks,
		piece:    PieceSize,
		leaves:   newSet(f.End),
		ordinals: map[uint64]int{},
	}
	s.Walk = Walk{File: f, skipRows: true, onPage: s.advance}
	if hooks.To != nil {
		s.copyCheck = &copyCheck{pages: newSet(f.End)}
	}
	return s
}

// SetHead gives the sweep of a transaction its two meta pages, which later commits may have replaced in the file. A
// copy begins with them, and the freelist that they name is checked. It needs a fault trap.
func (s *Sweep) SetHead(head []byte) {
	s.head = head
	s.meta = page(head).meta()
}

// Run calls ListLeaves and ReadLeaves.
func (s *Sweep) Run() error {
	if err := s.ListLeaves(); err != nil {
		return err
	}
	return s.ReadLeaves()
}

// ListLeaves checks and visits everything except the leaves of the rows, and lists these.
func (s *Sweep) ListLeaves() error {
	if err := s.Check(); err != nil {
		return err
	}
	return TrapFaults(func() error {
		return s.rowBranches(func(n node, lowest bool) error {
			if !lowest {
				return nil
			}
			s.ordinals[n.id] = s.Count
			return n.eachChild(s.list)
		}, s.list)
	})
}

func (s *Sweep) list(leaf node) error {
	err := s.use(leaf.id, 1)
	if err == nil {
		s.leaves.add(leaf.id)
		s.Count++
	}
	return err
}

// ReadLeaves checks and visits the leaves of the rows, in the order of their pages.
func (s *Sweep) ReadLeaves() (err error) {
	size := s.End * s.pageSize
	if s.hooks.To == nil && (size <= s.piece || s.sparse()) {
		err = s.readSparse()
	} else {
		err = s.readPieces()
	}
	if err == nil && s.copyCheck != nil {
		err = s.confirmCopy()
	}
	if s.Sizes != nil {
		slices.Sort(*s.Sizes)
	}
	if err == nil && s.hooks.Progress != nil {
		s.hooks.Progress(int64(size), int64(size))
	}
	return err
}

// sparse reports whether the sweep needs only a small part of a mapped file. That is so if most pages
// are free, or if it skips large values.
func (s *Sweep) sparse() bool {
	if s.data == nil {
		return false
	}
	var sample []uint64
	for i := range uint64(leafSample) {
		if id := s.leaves.Next(i*s.End/leafSample, s.End); id < s.End {
			sample = append(sample, id)
		}
	}
	var blocks uint64
	_ = TrapFaults(func() error { // the check of the leaf reports damage
		s.fetchHeaders(len(sample), func(i int) uint64 { return sample[i] })
		for _, id := range sample {
			n := s.blocks(id)
			if !s.Values && n >= largeLeaf {
				n = min(n, uint64(s.peek(id).count()))
			}
			blocks += n
		}
		return nil
	})
	return len(sample) == 0 || blocks*uint64(s.Count)/uint64(len(sample))*block*sparseRatio < s.End*s.pageSize
}

// readSparse asks the system for the needed blocks of many leaves at a time.
func (s *Sweep) readSparse() error {
	p := planner{file: &s.File, values: largeLeaf - 1, wait: true}
	if s.Values {
		p.values = unlimited
	}
	var batch []request
	for id := s.leaves.Next(0, s.End); id < s.End || len(batch) > 0; {
		for ; id < s.End && len(batch) < Batch; id = s.leaves.Next(id+1, s.End) {
			batch = append(batch, request{id, 1})
		}
		n := p.fetch(batch, maxAhead)
		for _, leaf := range batch[:n] {
			if err := s.checkLeaf(leaf.id, nil); err != nil {
				return err
			}
		}
		batch = slices.Delete(batch, 0, n)
	}
	return nil
}

// checkLeaf checks and visits the leaf at page id. data begins with that page, or is nil.
func (s *Sweep) checkLeaf(id uint64, data page) error {
	size := 0
	err := TrapFaults(func() (err error) {
		n := node{id: id}
		if n.page, err = s.page(id, data); err != nil {
			return err
		}
		size = len(n.page)
		if err := s.use(id+1, n.page.span()-1); err != nil {
			return err
		}
		if s.Values && s.data != nil && len(n.page) > max(len(data), PieceSize) {
			Prefetch(n.page)
		}
		if len(n.page) > len(data) { // the piece had only its beginning
			if err := s.copyCheck.note(&s.File, id, uint64(size)/s.pageSize); err != nil {
				return err
			}
		}
		if err := s.locate(&n); err != nil {
			return err
		}
		if s.Sizes != nil {
			s.Sizes.add(n, uint32(n.page.span()))
		}
		return s.leafOfRows(&n)
	})
	if err != nil {
		return err
	}
	s.at = id
	return s.advance(size)
}

// locate sets the bounds of the leaf n, and s.Ordinal. A search for its first key must end at this leaf. So the sweep
// needs no memory for the bounds of all leaves. If that key is out of bounds, the check of the leaf decides.
func (s *Sweep) locate(n *node) error {
	switch {
	case s.rows.height == 0 || n.page.kind() != kindLeaf:
		return nil
	case n.page.count() == 0:
		return s.wrongStart(emptyLeaf(n.id))
	case !n.page.leaf(0).fits():
		return nil
	}
	parent, i := s.rows.find(n.page.leaf(0).key())
	found := parent.child(i)
	if found.id != n.id {
		return damaged("page %d: key 0 is out of order", n.id)
	}
	n.low = found.low
	n.high = found.high
	s.Ordinal = s.ordinals[parent.id] + i
	if s.Ordinal >= s.Count {
		return damaged("page %d has changed since its check", parent.id)
	}
	return nil
}

// advance counts n more bytes, and calls the hooks if that is due. It fails if the context has ended.
func (s *Sweep) advance(n int) error {
	if s.ctx.Err() != nil {
		return context.Cause(s.ctx)
	}
	if s.unpaced += n; s.unpaced < paceStep {
		return nil
	}
	n = s.unpaced
	s.unpaced = 0
	if s.hooks.Progress != nil {
		s.hooks.Progress(int64(s.at*s.pageSize), int64(s.End*s.pageSize))
	}
	if err := context.Cause(s.ctx); err != nil || s.hooks.Pace == nil {
		return err
	}
	return s.hooks.Pace(n)
}
