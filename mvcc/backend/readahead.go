package backend

import (
	"os"
	"slices"
	"unsafe"
)

const (
	// block is the unit in which the system reads a file.
	block = 4 << 10
	// largeLeaf is the size of a leaf, in blocks, from which on reading only the keys is
	// faster than reading all.
	largeLeaf = 8
	// maxAhead is the number of blocks that are requested at a time, unless one leaf needs more.
	maxAhead = 2048
	// maxAdvice is the number of blocks in one request. Linux ignores those beyond its limit for reading ahead.
	maxAdvice = 32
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
		for part := range slices.Chunk(row[toPage:], maxAdvice*block) {
			adviseSoon(part)
		}
	}
}

// readAhead asks the system for blocks of a mapped file, many at a time. A disk takes long for one
// block, but is quick with many.
type readAhead struct {
	data   []byte // the mapped file
	blocks []uint64
}

// fetchChildren has the system read the first blocks of the children of the branch page p. Nothing
// in p can be trusted yet.
func (c *checker) fetchChildren(p []byte) {
	var ids []uint64
	for i := range min(int(native.Uint16(p[10:])), (len(p)-pageHeader)/elementSize) {
		ids = append(ids, native.Uint64(p[pageHeader+elementSize*i+8:]))
	}
	c.fetchHeaders(ids)
}

// fetchHeaders has the system read the first blocks of some pages, and waits for them.
func (c *checker) fetchHeaders(ids []uint64) {
	r := readAhead{data: c.data}
	for _, id := range ids {
		if id < c.unused && c.data != nil {
			r.blocks = append(r.blocks, id*c.pageSize/block)
		}
	}
	r.load()
}

// blocksOf returns the number of blocks of the leaf at page id, as far as they are in the file.
func (c *checker) blocksOf(id uint64) uint64 {
	pages := min(1+uint64(native.Uint32(c.data[id*c.pageSize+12:])), c.unused-id)
	return max(pages*c.pageSize/block, 1)
}

// fetchWhole has the system read all blocks of the leaf at page id.
func (c *checker) fetchWhole(id uint64) {
	if c.data == nil {
		return
	}
	r := readAhead{data: c.data}
	for i := range c.blocksOf(id) {
		r.blocks = append(r.blocks, id*c.pageSize/block+i)
	}
	r.fetch()
}

// neededBlocks returns the number of blocks of the leaf at page id that have keys, or values if these are needed.
func (c *checker) neededBlocks(id uint64, values bool) uint64 {
	n := c.blocksOf(id)
	if values || n < largeLeaf {
		return n
	}
	return min(n, uint64(native.Uint16(c.data[id*c.pageSize+10:])))
}

// fetchLeaves has the system read the needed blocks of the first leaves, and returns their number.
// That is at least one. It waits for these blocks.
func (c *checker) fetchLeaves(ids []uint64, values bool) (n int) {
	if c.data == nil {
		return len(ids)
	}
	r := readAhead{data: c.data}
	c.fetchHeaders(ids)
	_ = guard(func() error { // the reader of the leaf reports damage
		for ; n < len(ids) && len(r.blocks) < maxAhead; n++ {
			at, all := ids[n]*c.pageSize, c.blocksOf(ids[n])
			if !values && all >= largeLeaf {
				r.keys(at, c.pageSize)
				continue
			}
			for i := uint64(1); i < min(all, 2*maxAhead); i++ {
				r.blocks = append(r.blocks, at/block+i)
			}
		}
		return nil
	})
	r.load()
	return max(n, 1)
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
func (r *readAhead) fetch() { r.eachRun(adviseSoon) }

// load is like fetch, but waits for the blocks in system calls. A goroutine that waits in a page fault keeps one of
// Go's processors from all others, and holds up each garbage collection.
func (r *readAhead) load() {
	r.fetch()
	r.eachRun(populate)
}

// eachRun calls f with the data of neighbouring blocks.
func (r *readAhead) eachRun(f func(data []byte)) {
	slices.Sort(r.blocks)
	for i := 0; i < len(r.blocks); {
		from, end := r.blocks[i], r.blocks[i]+1
		for i++; i < len(r.blocks) && r.blocks[i] <= end && end-from < maxAdvice; i++ {
			end = r.blocks[i] + 1
		}
		f(r.data[from*block : min(end*block, uint64(len(r.data)))])
	}
}
