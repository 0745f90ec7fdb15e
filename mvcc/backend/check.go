package backend

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"io"
	"runtime/debug"
)

// This file checks the structure of a bbolt file before bbolt is let loose on it: bbolt checks the two meta pages,
// trusts the rest, and panics on a goroutine of its own if that is wrong. The check reads the header and the
// element table of each page in use, and the keys; values are not read. Numbers are in the byte order of the
// machine, as bbolt has them.
//
//	page      id 8, flags 2, count 2, overflow 4 (further pages that belong to it), then the elements
//	leaf      flags 4 (1 = a bucket), pos 4 (from the start of the element to its key), key size 4, value size 4
//	branch    pos 4, key size 4, page 8
//	bucket    root page 8 (0 = the page follows inline), sequence 8
//	meta      magic 4, version 4, page size 4, flags 4, root bucket 16, freelist page 8,
//	          first unused page 8, transaction 8, FNV-1a of all before 8
const (
	pageHeader     = 16
	elementSize    = 16
	bucketHeader   = 16
	metaSize       = 64
	metaMagic      = 0xED0CDAED
	metaVersion    = 2
	flagBranch     = 0x01
	flagLeaf       = 0x02
	flagMeta       = 0x04
	flagFreelist   = 0x10
	elementBucket  = 0x01
	noFreelist     = ^uint64(0)
	minPageSize    = 1 << 10
	maxPageSize    = 1 << 24
	maxFreeInCount = 0xFFFF
)

var native = binary.NativeEndian

// maxRead is the largest page, with its overflow, that a checker reads without a memory map.
const maxRead = 256 << 20

// checker walks over the pages of one file.
type checker struct {
	data     []byte      // the mapped file, or nil
	from     io.ReaderAt // the same file
	size     uint64
	pageSize uint64
	unused   uint64  // the first page number that is not in use
	root     uint64  // page of the root bucket; 0 until the meta pages have been read
	seen     pageSet // pages reached
	record   []byte  // of the newer meta page

	// Surveys and sweeps set these fields.
	skipRows   bool                                  // set rowsRoot instead of checking the pages of BucketKey
	skipTables bool                                  // ignore all other buckets
	skipFree   bool                                  // the pages on the freelist do not count as seen
	exact      bool                                  // the first key of a branch must equal that in its parent
	visit      func(bucket, key, value []byte) error // called for each key of a bucket below the root
	onPage     func(size int) error                  // called for each page that is reached

	rowsRoot uint64 // 0 if the bucket has no pages of its own
	within   []byte // name of the bucket whose pages are checked
	nested   bool   // that bucket is within another one
}

// guard calls f, which reads a mapped file, and returns a fault or a panic as errDamaged.
func guard(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // the file may have become shorter meanwhile
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: cannot be read: %v", errDamaged, p)
		}
	}()
	return f()
}

// file checks all pages below c.root. Without a root, it begins with the newer meta page.
func (c *checker) file() error {
	if c.root == 0 {
		freelist, err := c.meta()
		if err != nil {
			return err
		}
		if err := c.freelist(freelist); err != nil {
			return err
		}
	}
	return c.bucket(c.root)
}

// readAt fills p from an offset of the file. A disk that cannot read is damaged, as after a fault in the memory map.
func (c *checker) readAt(p []byte, at uint64) error {
	if _, err := c.from.ReadAt(p, int64(at)); err != nil {
		return damaged("cannot be read: %v", err)
	}
	return nil
}

// read returns n bytes at an offset of the file.
func (c *checker) read(at, n uint64) ([]byte, error) {
	if c.data != nil {
		return c.data[at:][:n:n], nil
	}
	if n > maxRead {
		return nil, damaged("it has a page of %d bytes", n)
	}
	p := make([]byte, n)
	return p, c.readAt(p, at)
}

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s", errDamaged, fmt.Sprintf(format, args...))
}

// meta finds the newer valid meta page, as bbolt does: the first page tells the page size; if it is broken, the
// second is searched at all sizes.
func (c *checker) meta() (freelist uint64, err error) {
	if c.size < 2*minPageSize {
		return 0, damaged("only %d bytes long", c.size)
	}
	best, err := c.validMeta(0)
	if best != nil {
		var second []byte
		second, err = c.validMeta(uint64(native.Uint32(best[8:])))
		if second != nil && native.Uint64(second[48:]) > native.Uint64(best[48:]) {
			best = second
		}
	}
	for at := uint64(minPageSize); err == nil && best == nil && at <= maxPageSize; at *= 2 {
		best, err = c.validMeta(at)
	}
	if err != nil {
		return 0, err
	}
	if best == nil {
		return 0, damaged("it has no valid meta page")
	}
	c.pageSize, c.unused = uint64(native.Uint32(best[8:])), native.Uint64(best[40:])
	switch have := c.size / max(c.pageSize, 1); {
	case c.pageSize < minPageSize || c.pageSize > maxPageSize || c.pageSize&(c.pageSize-1) != 0:
		return 0, damaged("its page size is %d", c.pageSize)
	case c.unused > have:
		return 0, damaged("it has been cut off: %d pages of %d bytes are in use, %d are there", c.unused, c.pageSize, have)
	case c.unused < 4:
		return 0, damaged("only %d pages are in use", c.unused)
	}
	c.seen, c.record, c.root = newPageSet(c.unused), best, native.Uint64(best[16:])
	return native.Uint64(best[32:]), nil
}

// validMeta gives the meta record in the page at offset at, or nil if there is no valid one.
func (c *checker) validMeta(at uint64) ([]byte, error) {
	if at+pageHeader+metaSize > c.size {
		return nil, nil
	}
	m, err := c.read(at+pageHeader, metaSize)
	if err != nil {
		return nil, err
	}
	sum := fnv.New64a()
	sum.Write(m[:metaSize-8])
	if native.Uint32(m) != metaMagic || native.Uint32(m[4:]) != metaVersion || native.Uint64(m[metaSize-8:]) != sum.Sum64() {
		return nil, nil
	}
	return m, nil
}

// page gives the bytes of page id with its overflow, having checked that its header makes sense and that it
// is reached for the first time.
func (c *checker) page(id uint64) ([]byte, error) {
	p, err := c.span(id)
	if err == nil && c.onPage != nil {
		err = c.onPage(len(p))
	}
	if err != nil {
		return nil, err
	}
	return p, c.reach(id, id+uint64(len(p))/c.pageSize)
}

// span returns the bytes of page id with its overflow, after a check of its header.
func (c *checker) span(id uint64) ([]byte, error) { return c.spanIn(id, nil) }

// spanIn is like span. p is nil, or contains the file from that page on, as far as it has been read.
func (c *checker) spanIn(id uint64, p []byte) (_ []byte, err error) {
	if err = c.inBounds(id); err == nil && p == nil {
		p, err = c.read(id*c.pageSize, c.pageSize)
	}
	if err != nil {
		return nil, err
	}
	if got := native.Uint64(p); got != id {
		return nil, damaged("page %d says it is page %d", id, got)
	}
	end := id + 1 + uint64(native.Uint32(p[12:]))
	if end > c.unused {
		return nil, damaged("page %d goes on to page %d, out of bounds", id, end-1)
	}
	n := (end - id) * c.pageSize
	if n > uint64(len(p)) {
		return c.read(id*c.pageSize, n)
	}
	return p[:n], nil
}

// inBounds returns an error unless id is the number of a page after the meta pages.
func (c *checker) inBounds(id uint64) error {
	if id < 2 || id >= c.unused {
		return damaged("page %d is out of bounds", id)
	}
	return nil
}

// reach records that the pages before end, from id on, are in use.
func (c *checker) reach(id, end uint64) error {
	for i := id; i < end; i++ {
		if c.seen.has(i) {
			return damaged("page %d is used twice", i)
		}
		c.seen.add(i)
	}
	return nil
}

// freelist checks the page of free page numbers, if there is one.
func (c *checker) freelist(id uint64) error {
	if id == noFreelist {
		return nil
	}
	p, err := c.page(id)
	if err != nil {
		return err
	}
	if native.Uint16(p[8:]) != flagFreelist {
		return damaged("page %d is not the freelist it should be", id)
	}
	list, n := p[pageHeader:], uint64(native.Uint16(p[10:]))
	if n == maxFreeInCount {
		n, list = native.Uint64(list), list[8:]
	}
	if n > uint64(len(list))/8 {
		return damaged("the freelist has %d entries, too many for its pages", n)
	}
	for i := range n {
		free := native.Uint64(list[8*i:])
		if free < 2 || free >= c.unused {
			return damaged("the freelist names page %d, out of bounds", free)
		}
		if c.skipFree { // a survey replaces the list
			continue
		}
		if err := c.reach(free, free+1); err != nil {
			return err
		}
	}
	return nil
}

// bucket checks the tree of a bucket that has pages of its own.
func (c *checker) bucket(root uint64) error { return c.tree(root, nil, nil) }

// tree checks the subtree at page id, whose keys must be ≥ low, and < high unless that is nil.
func (c *checker) tree(id uint64, low, high []byte) error {
	p, err := c.page(id)
	if err != nil {
		return err
	}
	switch native.Uint16(p[8:]) {
	case flagBranch:
		c.fetchChildren(p)
		return c.branch(id, p, low, high, c.tree)
	case flagLeaf:
		return c.leaf(id, p, low, high)
	}
	return damaged("page %d is neither branch nor leaf", id)
}

// element gives the 16 bytes of element i of page p, and the bytes from its key on.
func element(id uint64, p []byte, i int, posAt int) (e, rest []byte, err error) {
	start := pageHeader + elementSize*uint64(i)
	if start+elementSize > uint64(len(p)) {
		return nil, nil, damaged("page %d has too many elements", id)
	}
	e = p[start:][:elementSize]
	at := start + uint64(native.Uint32(e[posAt:]))
	if at > uint64(len(p)) {
		return nil, nil, damaged("page %d: element %d is out of bounds", id, i)
	}
	return e, p[at:], nil
}

// inOrder checks a key against its neighbours.
func inOrder(id uint64, i int, key, before, low, high []byte) error {
	if len(key) == 0 || i > 0 && bytes.Compare(before, key) >= 0 || i == 0 && bytes.Compare(key, low) < 0 || high != nil && bytes.Compare(key, high) >= 0 {
		return damaged("page %d: key %d is out of order", id, i)
	}
	return nil
}

// branch checks the branch page p, and calls below for each child.
func (c *checker) branch(id uint64, p, low, high []byte, below func(id uint64, low, high []byte) error) error {
	n := int(native.Uint16(p[10:]))
	if n == 0 {
		return damaged("page %d is a branch without elements", id)
	}
	key := func(i int) (key []byte, page uint64, err error) {
		e, rest, err := element(id, p, i, 0)
		if err != nil {
			return nil, 0, err
		}
		size := uint64(native.Uint32(e[4:]))
		if size > uint64(len(rest)) {
			return nil, 0, damaged("page %d: key %d is out of bounds", id, i)
		}
		return rest[:size], native.Uint64(e[8:]), nil
	}
	k, child, err := key(0)
	if err != nil {
		return err
	}
	if c.exact && low != nil && !bytes.Equal(k, low) { // a search would not find the rows in between
		return damaged("page %d begins with another key than its parent has", id)
	}
	var before []byte
	for i := range n {
		if err := inOrder(id, i, k, before, low, high); err != nil {
			return err
		}
		next, nextChild := high, uint64(0)
		if i+1 < n {
			if next, nextChild, err = key(i + 1); err != nil {
				return err
			}
		}
		if err := below(child, k, next); err != nil {
			return err
		}
		before, k, child = k, next, nextChild
	}
	return nil
}

func (c *checker) leaf(id uint64, p, low, high []byte) error {
	var before []byte
	for i := range int(native.Uint16(p[10:])) {
		e, rest, err := element(id, p, i, 4)
		if err != nil {
			return err
		}
		ksize, vsize := uint64(native.Uint32(e[8:])), uint64(native.Uint32(e[12:]))
		if ksize+vsize > uint64(len(rest)) {
			return damaged("page %d: element %d is out of bounds", id, i)
		}
		key, value := rest[:ksize], rest[ksize:][:vsize]
		if err := inOrder(id, i, key, before, low, high); err != nil {
			return err
		}
		before = key
		if native.Uint32(e)&elementBucket != 0 {
			err = c.child(id, i, key, value)
		} else if c.visit != nil && !c.nested {
			err = c.visit(c.within, key, value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// child checks the bucket whose record is value, element i of page id.
func (c *checker) child(id uint64, i int, name, value []byte) error {
	outer, nested := c.within, c.nested
	if string(outer) == BucketKey.String() {
		return damaged("page %d: element %d is a bucket instead of a row", id, i)
	}
	rows := outer == nil && string(name) == BucketKey.String()
	if c.skipTables && !rows {
		return nil
	}
	c.within, c.nested = name, outer != nil
	defer func() { c.within, c.nested = outer, nested }()
	if len(value) < bucketHeader {
		return damaged("page %d: bucket %d has a record of %d bytes", id, i, len(value))
	}
	if root := native.Uint64(value); root != 0 {
		if c.skipRows && rows {
			c.rowsRoot = root
			return nil
		}
		return c.bucket(root)
	}
	inline := value[bucketHeader:]
	if len(inline) < pageHeader || native.Uint16(inline[8:]) != flagLeaf {
		return damaged("page %d: bucket %d has no valid inline page", id, i)
	}
	return c.leaf(id, inline, nil, nil)
}
