package backend

import (
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"sync/atomic"
)

// leafBatch is the number of leaves that are requested from the disk at a time. It bounds the
// memory that is read ahead, to 8 MiB for small values.
const leafBatch = 256

// maxRecalled is the number of sizes that are tried for a leaf. A file has few leaves with more pages.
const maxRecalled = 64

// leaf describes a leaf of BucketKey, as far as the branch pages do.
type leaf struct {
	low   RowID // its first row
	id    uint64
	room  uint32        // pages up to the next page in use
	pages atomic.Uint32 // its size; 0 until it has been checked, or in the survey for a saved index, until it is known
}

// leaves are all leaves of BucketKey in a mapped file. Any goroutine may check them.
type leaves struct {
	data     []byte
	pageSize uint64
	unused   uint64
	list     []leaf                           // in the order of rows
	checkRow func(id RowID, row []byte) error // may be nil
}

// bounds returns the keys between which the rows of leaf i must be. high is empty for the last leaf.
func (l *leaves) bounds(i int) (low, high RowKey) {
	if i+1 < len(l.list) {
		high = EncodeRowKey(l.list[i+1].low)
	}
	return EncodeRowKey(l.list[i].low), high
}

// sortByPage sorts indexes of leaves into the order of the file.
func (l *leaves) sortByPage(indexes []int) {
	slices.SortFunc(indexes, func(i, j int) int { return cmp.Compare(l.list[i].id, l.list[j].id) })
}

// check checks the leaves with the given indexes. It reads them from the disk together.
func (l *leaves) check(indexes []int) error {
	return guard(func() error {
		l.fetch(indexes)
		c := l.checker()
		c.within = []byte(BucketKey.String())
		for _, i := range indexes {
			if err := l.checkOne(c, i); err != nil {
				return err
			}
		}
		return nil
	})
}

// fetch has the system read small leaves, and the headers and keys of large ones.
func (l *leaves) fetch(indexes []int) {
	r := readAhead{data: l.data}
	for _, i := range indexes {
		f := &l.list[i]
		first, n := f.id*l.pageSize/block, uint64(f.room)*l.pageSize/block
		r.blocks = append(r.blocks, first)
		for j := uint64(1); j < n && n < largeLeaf; j++ {
			r.blocks = append(r.blocks, first+j)
		}
	}
	r.load()
	r.blocks = r.blocks[:0]
	for _, i := range indexes {
		if f := &l.list[i]; uint64(f.room)*l.pageSize/block >= largeLeaf {
			r.keys(f.id*l.pageSize, l.pageSize)
		}
	}
	r.load()
}

// measure sets the sizes of the leaves with the given indexes. It reads and checks only their headers.
func (l *leaves) measure(indexes []int) error {
	return guard(func() error {
		c, ids := l.checker(), make([]uint64, len(indexes))
		for n, i := range indexes {
			ids[n] = l.list[i].id
		}
		c.fetchHeaders(ids)
		for _, i := range indexes {
			p, err := l.span(c, i)
			if err != nil {
				return err
			}
			l.list[i].pages.Store(uint32(uint64(len(p)) / l.pageSize))
		}
		return nil
	})
}

func (l *leaves) checker() *checker {
	return &checker{data: l.data, size: uint64(len(l.data)), pageSize: l.pageSize, unused: l.unused}
}

// span checks the header of leaf i, and returns its pages without reading them.
func (l *leaves) span(c *checker, i int) ([]byte, error) {
	f := &l.list[i]
	p, err := c.span(f.id)
	switch {
	case err != nil:
		return nil, err
	case uint64(len(p))/l.pageSize > uint64(f.room):
		return nil, damaged("page %d is used twice", f.id+uint64(f.room))
	case native.Uint16(p[8:]) != flagLeaf || native.Uint16(p[10:]) == 0:
		return nil, damaged("page %d is not a leaf with rows", f.id)
	}
	return p, nil
}

// checkOne checks leaf i and its rows.
func (l *leaves) checkOne(c *checker, i int) error {
	f := &l.list[i]
	p, err := l.span(c, i)
	if err != nil {
		return err
	}
	c.visit = func(_, key, row []byte) error {
		id, ok := DecodeRowKey(key)
		if !ok {
			return damaged("page %d has a malformed row key %x", f.id, key)
		}
		if l.checkRow == nil {
			return nil
		}
		if err := l.checkRow(id, row); err != nil {
			return damaged("page %d: row %d.%d: %v", f.id, id.Main, id.Sub, err)
		}
		return nil
	}
	low, high := l.bounds(i)
	var end []byte
	if high.n > 0 {
		end = high.Bytes()
	}
	if err := c.leaf(f.id, p, low.Bytes(), end); err != nil {
		return err
	}
	f.pages.Store(uint32(uint64(len(p)) / l.pageSize))
	return nil
}

// leafSizes is a sorted set of numbers. Each stands for a leaf of several pages, with its place, its
// size and the bounds of its rows.
//
// A leaf whose room is in the set is taken to fill that room. A wrong set can make free pages count
// as used until the next start. It cannot make a used page count as free.
type leafSizes []uint64

func (s leafSizes) has(number uint64) bool {
	_, found := slices.BinarySearch(s, number)
	return found
}

// number returns the number in leafSizes of leaf i with the given size.
func (l *leaves) number(i int, pages uint32) uint64 {
	low, high := l.bounds(i)
	return leafNumber(l.list[i].id, pages, low.Bytes(), high.Bytes())
}

// leafNumber returns the number in leafSizes of the leaf at page id.
func leafNumber(id uint64, pages uint32, low, high []byte) uint64 {
	all := binary.BigEndian.AppendUint32(make([]byte, 0, 4+2*rowKeyMaxLen), pages)
	return id<<32 | uint64(crc32.Checksum(append(append(all, low...), high...), castagnoli))
}

// recall sets the size of leaf i if it is in known and less than its room, and reports whether it has done so. Another
// leaf with the same bounds may have taken the place since, so the pages after it must not be used because of that.
func (l *leaves) recall(i int, known leafSizes) bool {
	f := &l.list[i]
	at, _ := slices.BinarySearch(known, f.id<<32)
	if at == len(known) || known[at]>>32 != f.id {
		return false
	}
	for pages := uint32(2); pages < min(f.room, maxRecalled); pages++ {
		if known[at] == l.number(i, pages) {
			f.pages.Store(pages)
			return true
		}
	}
	return false
}

// sizes returns the sizes of the leaves. A leaf of unknown size fills its room.
func (l *leaves) sizes() (s leafSizes) {
	for i := range l.list {
		if n := l.list[i].size(); n > 1 {
			s = append(s, l.number(i, n))
		}
	}
	slices.Sort(s)
	return s
}

// size returns the number of pages that count as used by f.
func (f *leaf) size() uint32 {
	if n := f.pages.Load(); n > 0 {
		return n
	}
	return f.room
}
