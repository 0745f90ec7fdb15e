package backend

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/coordd/coordd/pkg/schedule"
)

const (
	// pieceSize is the number of bytes that a sweep reads at a time.
	pieceSize = 1 << 20
	// maxPiece is the size up to which a piece is extended to the end of its last leaf. A larger leaf
	// is read on its own.
	maxPiece = 16 * pieceSize
	// piecesAhead is the number of buffers for pieces.
	piecesAhead = 3
	// paceStep is the least number of bytes between two calls of [Sweep].Pace.
	paceStep = 128 << 10
	// sparseRatio is how many times larger than the needed blocks a file must be, so that asking for
	// these blocks is faster than reading all.
	sparseRatio = 4
	// leafSample is the number of leaves from which the needed blocks are estimated.
	leafSample = 16
)

// Sweep contains the hooks of a sweep, see the package comment. Each may be nil. They are called on
// the goroutine that has started the sweep.
type Sweep struct {
	// Pace is called with the number of bytes that were handled since its last call: from 128 KiB to
	// about 1 MiB, or one large leaf. It may wait. Its error ends the sweep, and is the result.
	Pace func(n int) error
	// Progress is called as often, and at the end, with the offset that was reached and the size of
	// the data.
	Progress func(done, size int64)
	// To receives the file from its beginning, each piece after its check. It never receives the last
	// piece. The caller copies the rest if it accepts the result.
	To io.Writer
}

// paused returns hooks that leave processor time to others, unless pauses is nil.
func paused(ctx context.Context, pauses *schedule.Pauses) Sweep {
	return Sweep{Pace: func(int) error { return pause(ctx, pauses) }}
}

// sweep checks a file and visits its contents. The caller calls walk, and then readLeaves.
type sweep struct {
	checker
	ctx   context.Context
	hooks Sweep

	// The caller sets these fields.
	each     func(b Bucket, key, value []byte) error         // called for the contents of all known buckets; may be nil
	onLeaf   func(id uint64, pages uint32, low, high []byte) // called for each leaf of BucketKey; may be nil
	values   bool                                            // each reads whole rows, not only their ends
	head     []byte                                          // replaces the first bytes for hooks.To
	until    []byte                                          // leaves that begin after this key are skipped; nil = none
	ordinals map[uint64]int                                  // if not nil, receives the first ordinal of each lowest branch
	piece    uint64                                          // pieceSize, except in tests

	leaves  pageSet // first pages of the leaves of BucketKey
	count   int     // of leaves
	finder  finder
	ordinal int    // the place of the current leaf in the order of rows; needs ordinals
	at      uint64 // page that was reached
	unpaced int    // bytes since the last call of Pace
}

func newSweep(ctx context.Context, c checker, hooks Sweep) *sweep {
	s := &sweep{checker: c, ctx: ctx, hooks: hooks, piece: pieceSize}
	s.skipRows, s.onPage = true, s.advance
	s.visit = func(name, key, value []byte) error {
		if b := slices.Index(bucketNames[:], string(name)); b >= 0 && s.each != nil {
			return s.each(Bucket(b), key, value)
		}
		return nil
	}
	return s
}

// fileChecker returns a checker for f, which is size bytes long and not in use by bbolt.
func fileChecker(f *os.File, size int64) (c checker, release func(), err error) {
	c = checker{from: f, size: uint64(size)}
	c.data, release, err = mapFile(f, size)
	if errors.Is(err, errors.ErrUnsupported) {
		return c, func() {}, nil
	}
	adviseRandom(c.data)
	return c, release, err
}

// txChecker returns a checker for the pages of a read transaction. It uses the memory map of bbolt,
// which does not move while tx is open.
func txChecker(db *dataFile, tx *bbolt.Tx) checker {
	c := txPages(db, tx)
	c.seen = newPageSet(c.unused)
	return c
}

// txPages is like txChecker, but the result only reads pages. Its memory does not depend on the size of the file.
func txPages(db *dataFile, tx *bbolt.Tx) checker {
	size := uint64(tx.Size())
	c := checker{
		from: db.file, size: size, data: db.mapped(tx.Size()),
		pageSize: uint64(db.pageSize), root: uint64(tx.Cursor().Bucket().Root()),
	}
	c.unused = size / c.pageSize
	return c
}

// run calls walk and readLeaves.
func (s *sweep) run() error {
	if err := s.walk(); err != nil {
		return err
	}
	return s.readLeaves()
}

// walk checks and visits everything except the leaves of BucketKey, and lists these.
func (s *sweep) walk() error {
	if err := context.Cause(s.ctx); err != nil {
		return err
	}
	return guard(func() (err error) {
		if err := s.file(); err != nil {
			return err
		}
		if s.leaves = newPageSet(s.unused); s.rowsRoot == 0 {
			return nil
		}
		s.finder.root = s.rowsRoot
		if s.finder.height, err = s.height(s.rowsRoot); err != nil {
			return err
		}
		if s.finder.height == 0 {
			return s.list(s.rowsRoot, nil, nil)
		}
		return s.descend(subtree{id: s.rowsRoot}, s.finder.height, func(t subtree) error {
			if s.ordinals != nil {
				s.ordinals[t.id] = s.count
			}
			return s.branch(t.id, t.page, t.low, t.high, s.list)
		})
	})
}

// list adds a leaf to s.leaves.
func (s *sweep) list(id uint64, low, _ []byte) error {
	if err := s.inBounds(id); err != nil {
		return err
	}
	if s.until == nil || string(low) <= string(s.until) {
		s.leaves.add(id)
		s.count++
	}
	return s.reach(id, id+1)
}

// readLeaves checks and visits the leaves of BucketKey, in the order of their pages.
func (s *sweep) readLeaves() (err error) {
	s.within = []byte(BucketKey.String())
	if s.visit = nil; s.each != nil {
		s.visit = func(_, key, row []byte) error { return s.each(BucketKey, key, row) }
	}
	size := s.unused * s.pageSize
	if size <= s.piece || s.hooks.To == nil && s.sparse() {
		err = s.readSparse()
	} else {
		err = s.readPieces()
	}
	if err == nil && s.hooks.Progress != nil {
		s.hooks.Progress(int64(size), int64(size))
	}
	return err
}

// sparse reports whether the sweep needs only a small part of a mapped file. That is so if most pages
// are free, or if it skips large values.
func (s *sweep) sparse() bool {
	if s.data == nil {
		return false
	}
	var sample []uint64
	for i := range uint64(leafSample) {
		if id := s.leaves.next(i*s.unused/leafSample, s.unused); id < s.unused {
			sample = append(sample, id)
		}
	}
	var blocks uint64
	_ = guard(func() error { // the check of the leaf reports damage
		s.fetchHeaders(sample)
		for _, id := range sample {
			blocks += s.neededBlocks(id, s.values)
		}
		return nil
	})
	return len(sample) == 0 || blocks*uint64(s.count)/uint64(len(sample))*block*sparseRatio < s.unused*s.pageSize
}

// readSparse asks the system for the needed blocks of many leaves at a time.
func (s *sweep) readSparse() error {
	var batch []uint64
	for id := s.leaves.next(0, s.unused); id < s.unused || len(batch) > 0; {
		for ; id < s.unused && len(batch) < leafBatch; id = s.leaves.next(id+1, s.unused) {
			batch = append(batch, id)
		}
		n := s.fetchLeaves(batch, s.values)
		for _, leaf := range batch[:n] {
			if err := s.checkLeaf(leaf, nil); err != nil {
				return err
			}
		}
		batch = slices.Delete(batch, 0, n)
	}
	return nil
}

// piece is a part of the file that was read.
type piece struct {
	first, end uint64 // pages
	data       []byte
	err        error // of the read; if it is set, data has no meaning
}

// readPieces reads the file in pieces. Another goroutine reads ahead, and ends before readPieces returns.
func (s *sweep) readPieces() error {
	full, empty, stop := make(chan piece, piecesAhead), make(chan []byte, piecesAhead), make(chan struct{})
	for range piecesAhead {
		empty <- nil
	}
	go func() {
		defer close(full)
		for p := (piece{}); s.nextPiece(p.end) < s.unused; full <- p {
			select {
			case buffer := <-empty:
				p = s.readPiece(s.nextPiece(p.end), buffer)
			case <-stop:
				return
			}
		}
	}()
	defer func() {
		close(stop)
		for range full {
		}
	}()
	for p := range full {
		if err := s.usePiece(p); err != nil {
			return err
		}
		empty <- p.data
	}
	return nil
}

// nextPiece returns the first page of the piece after one that ends at page end. Only a copy needs
// the pages between the leaves.
func (s *sweep) nextPiece(end uint64) uint64 {
	if s.hooks.To != nil {
		return end
	}
	return s.leaves.next(end, s.unused)
}

// readPiece reads the piece that begins at page first. It uses only fields that do not change.
func (s *sweep) readPiece(first uint64, buffer []byte) piece {
	p := piece{first: first, end: first, data: buffer[:0]}
	extend := func(end uint64) {
		n, have := int((end-p.end)*s.pageSize), len(p.data)
		p.data = slices.Grow(p.data, n)[:have+n]
		_, p.err = s.from.ReadAt(p.data[have:], int64(p.end*s.pageSize))
		p.end = end
	}
	end := min(first+max(s.piece/s.pageSize, 2), s.unused) // the two meta pages go together
	last := end
	for id := s.leaves.next(first, end); id < end; id = s.leaves.next(id+1, end) {
		last = id
	}
	if extend(end); p.err != nil || last == end {
		return p
	}
	leafEnd := last + 1 + uint64(native.Uint32(p.data[(last-first)*s.pageSize+12:]))
	if leafEnd > end && leafEnd <= min(first+maxPiece/s.pageSize, s.unused) {
		extend(leafEnd)
	}
	return p
}

// usePiece checks the leaves that begin in p, and copies p.
func (s *sweep) usePiece(p piece) error {
	if p.err != nil {
		return s.useUnreadable(p)
	}
	rest := len(p.data) // bytes that are not paced yet
	for id := s.leaves.next(p.first, p.end); id < p.end; id = s.leaves.next(id+1, p.end) {
		data := p.data[(id-p.first)*s.pageSize:]
		if err := s.checkLeaf(id, data); err != nil {
			return err
		}
		rest -= int(1+native.Uint32(data[12:])) * int(s.pageSize)
	}
	s.at = p.end
	if err := s.advance(max(rest, 0)); err != nil || s.hooks.To == nil || p.end == s.unused {
		return err
	}
	if p.first == 0 {
		copy(p.data, s.head)
	}
	_, err := s.hooks.To.Write(p.data)
	return err
}

// useUnreadable checks the leaves of a piece that could not be read, one by one. The fault may be in a
// free page. That is no damage, but it prevents a copy.
func (s *sweep) useUnreadable(p piece) error {
	for id := s.leaves.next(p.first, p.end); id < p.end; id = s.leaves.next(id+1, p.end) {
		if err := s.checkLeaf(id, nil); err != nil {
			return err
		}
	}
	if s.hooks.To != nil {
		return fmt.Errorf("cannot copy the data file at offset %d; check the disk: %w", p.first*s.pageSize, p.err)
	}
	return nil
}

// checkLeaf checks and visits the leaf at page id. data begins with that page, or is nil.
func (s *sweep) checkLeaf(id uint64, data []byte) error {
	var p []byte
	err := guard(func() (err error) {
		if p, err = s.spanIn(id, data); err != nil {
			return err
		}
		if err := s.reach(id+1, id+uint64(len(p))/s.pageSize); err != nil {
			return err
		}
		if native.Uint16(p[8:]) != flagLeaf {
			return damaged("page %d is not a leaf", id)
		}
		if s.values && len(p) > max(len(data), pieceSize) {
			s.fetchWhole(id)
		}
		t, err := s.place(id, p)
		if err != nil {
			return err
		}
		if s.onLeaf != nil {
			s.onLeaf(id, uint32(uint64(len(p))/s.pageSize), t.low, t.high)
		}
		return s.leaf(id, p, t.low, t.high)
	})
	if err != nil {
		return err
	}
	s.at = id
	return s.advance(len(p))
}

// place returns the bounds of the leaf p, and sets s.ordinal. A search for its first key must end at
// this leaf. So the sweep needs no memory for the bounds of all leaves.
func (s *sweep) place(id uint64, p []byte) (subtree, error) {
	if s.finder.height == 0 || native.Uint16(p[10:]) == 0 {
		return subtree{}, nil
	}
	e, rest, err := element(id, p, 0, 4)
	if err != nil {
		return subtree{}, err
	}
	parent, i, err := s.finder.find(&s.checker, rest[:min(uint64(native.Uint32(e[8:])), uint64(len(rest)))])
	if err != nil {
		return subtree{}, err
	}
	t := parent.child(i)
	if t.id != id {
		return subtree{}, damaged("page %d: key 0 is out of order", id)
	}
	s.ordinal = s.ordinals[parent.id] + i
	return t, nil
}

// advance counts n more bytes, and calls the hooks if that is due. It fails if the context has ended.
func (s *sweep) advance(n int) error {
	if s.ctx.Err() != nil {
		return context.Cause(s.ctx)
	}
	if s.unpaced += n; s.unpaced < paceStep {
		return nil
	}
	n, s.unpaced = s.unpaced, 0
	if s.hooks.Progress != nil {
		s.hooks.Progress(int64(s.at*s.pageSize), int64(s.unused*s.pageSize))
	}
	if err := context.Cause(s.ctx); err != nil || s.hooks.Pace == nil {
		return err
	}
	return s.hooks.Pace(n)
}
