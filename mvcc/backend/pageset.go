package backend

import "math/bits"

// pageSet is a set of page numbers below a limit. It takes one bit for each page of the file.
type pageSet []uint64

func newPageSet(limit uint64) pageSet { return make(pageSet, (limit+63)/64) }

func (s pageSet) add(id uint64)      { s[id/64] |= 1 << (id % 64) }
func (s pageSet) has(id uint64) bool { return s[id/64]>>(id%64)&1 != 0 }

// next returns the first page of the set with from ≤ id < end, or end if there is none.
func (s pageSet) next(from, end uint64) uint64 {
	for ; from < end; from += 64 - from%64 {
		if rest := s[from/64] >> (from % 64); rest != 0 {
			return min(from+uint64(bits.TrailingZeros64(rest)), end)
		}
	}
	return end
}
