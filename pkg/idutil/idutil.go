// Package idutil generates 64-bit request ids that are unique on a member, also across restarts. The id is part of the
// Raft entry of a request. The apply loop uses it to find the caller that waits for the result.
//
// This package is not a supported API: programs should use client or embed.
//
// An id has three parts, from high to low:
//
//	2 bytes   low 16 bits of the member id
//	5 bytes   start time of the generator in milliseconds since 1970, low 40 bits
//	1 byte    counter
//
// The counter starts at 1 and overflows into the time. So an id can repeat after a restart only if
// the member made more than 256 ids per millisecond during its whole run. The time wraps after
// 34.8 years.
//
// Two members can generate the same id if the low 16 bits of their member ids are equal. The header
// of a request therefore also contains the whole member id.
package idutil

import (
	"sync/atomic"
	"time"
)

const (
	suffixBits  = 48 // time and counter together
	counterBits = 8
	suffixMask  = 1<<suffixBits - 1
)

// Generator generates ids. Any goroutine may call its methods.
type Generator struct {
	prefix uint64        // the part of each id that identifies the member
	suffix atomic.Uint64 // time and counter of the last id; the bits above suffixBits are ignored
}

// New returns a generator for one run of a member. memberID is the low 16 bits of the member's id,
// and now is the time of the start.
func New(memberID uint16, now time.Time) *Generator {
	g := &Generator{prefix: uint64(memberID) << suffixBits}
	g.suffix.Store(uint64(now.UnixMilli()) << counterBits)
	return g
}

// Next returns an id that this generator has not returned before. It takes no lock and does not
// allocate.
func (g *Generator) Next() uint64 {
	return g.prefix | g.suffix.Add(1)&suffixMask
}
