package pages

import "math/bits"

// Set is a set of page numbers below a limit. It takes one bit for each page of the file.
type Set []uint64

func newSet(limit uint64) Set { return make(Set, (limit+63)/64) }

func (s Set) add(id uint64)      { s[id/64] |= 1 << (id % 64) }
func (s Set) has(id uint64) bool { return s[id/64]>>(id%64)&1 != 0 }

// Next returns the first page of the set with from ≤ id < end, or end if there is none.
func (s Set) Next(from, end uint64) uint64 {
	for ; from < end; from += 64 - from%64 {
		if rest := s[from/64] >> (from % 64); rest != 0 {
			return min(from+uint64(bits.TrailingZeros64(rest)), end)
		}
	}
	return end
}
