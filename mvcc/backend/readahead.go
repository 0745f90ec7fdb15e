package backend

import (
	"os"
	"slices"
	"unsafe"
)

const (
	// block is the unit in which the system reads a file.
	block = 4 << 10
	// largeLeaf is the average size of leaves, in blocks, from which on reading only the keys is
	// faster than reading all.
	largeLeaf = 8
	// leafSample is how many leaves that average is taken of.
	leafSample = 16
	// largeRow is the size, in bytes, from which on asking for a row costs little beside reading it.
	largeRow = 12 << 10
)

// Prefetch has the system read a large row in one piece. bbolt tells the system not to read ahead, so it would read
// each page of the row when that is used. Call it before you read many whole rows, which may not be in memory.
func Prefetch(row []byte) {
	if len(row) < largeRow {
		return
	}
	if toPage := int(-uintptr(unsafe.Pointer(&row[0])) % uintptr(os.Getpagesize())); toPage < len(row) {
		adviseSoon(row[toPage:])
	}
}

// readAhead keeps the check of a file from reading the values. By default, the system reads far
// around each page that is looked at: the best way to read a file of small values, but all of a
// file of large ones. For these, readAhead asks for just the blocks that the check needs, many at a
// time, because a disk takes long for one but is quick with many.
type readAhead struct {
	data    []byte // the mapped file
	decided bool
	large   bool     // the file has large leaves
	blocks  []uint64 // reused
}

// newReadAhead returns the readAhead of a mapped file.
func newReadAhead(data []byte) *readAhead {
	adviseRandom(data)
	return &readAhead{data: data}
}

// children is called before the n children of the branch page p are checked. Nothing in p or in the
// children can be trusted yet.
func (r *readAhead) children(p []byte, n int, pageSize uint64) {
	pages := r.childPages(p, n, pageSize)
	if r.decided && !r.large {
		return
	}
	r.blocks = r.blocks[:0]
	for _, at := range pages {
		r.blocks = append(r.blocks, at/block)
	}
	r.fetch()
	if !r.decided {
		r.decide(pages)
	}
	if !r.large {
		return
	}
	r.blocks = r.blocks[:0]
	for _, at := range pages {
		r.keys(at, pageSize)
	}
	r.fetch()
}

// childPages returns the offsets of the n children of the branch page p.
func (r *readAhead) childPages(p []byte, n int, pageSize uint64) (pages []uint64) {
	for i := range n {
		e := pageHeader + elementSize*i
		if e+elementSize > len(p) {
			return nil // the check will find that
		}
		if id := native.Uint64(p[e+8:]); id < uint64(len(r.data))/pageSize {
			pages = append(pages, id*pageSize)
		}
	}
	return pages
}

// decide looks at some of the pages. If there are too few leaves among them, it leaves the decision
// to the next call.
func (r *readAhead) decide(pages []uint64) {
	leaves, blocks := 0, uint64(0)
	for _, at := range pages[:min(len(pages), leafSample)] {
		if p := r.data[at:]; native.Uint16(p[8:]) == flagLeaf {
			leaves++
			blocks += 1 + uint64(native.Uint32(p[12:]))
		}
	}
	if leaves < leafSample {
		return
	}
	r.decided = true
	if r.large = blocks/leafSample >= largeLeaf; !r.large {
		adviseNormal(r.data)
	}
}

// keys adds the blocks in which the keys of the page at an offset begin, as far as its first block
// names them.
func (r *readAhead) keys(at, pageSize uint64) {
	p := r.data[at:][:pageSize]
	if native.Uint16(p[8:]) != flagLeaf {
		return
	}
	for i := range min(uint64(native.Uint16(p[10:])), (pageSize-pageHeader)/elementSize) {
		e := pageHeader + elementSize*i
		if key := at + e + uint64(native.Uint32(p[e+4:])); key < uint64(len(r.data)) {
			r.blocks = append(r.blocks, key/block)
		}
	}
}

// fetch has the system begin to read the blocks, neighbours together.
func (r *readAhead) fetch() {
	slices.Sort(r.blocks)
	for i := 0; i < len(r.blocks); {
		from, end := r.blocks[i], r.blocks[i]+1
		for i++; i < len(r.blocks) && r.blocks[i] <= end; i++ {
			end = r.blocks[i] + 1
		}
		adviseSoon(r.data[from*block : min(end*block, uint64(len(r.data)))])
	}
}
