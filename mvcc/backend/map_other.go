//go:build !windows

package backend

import "time"

// remapTimeout is how long a commit within remapZone may take before the shared read transaction is retired.
const remapTimeout = 20 * time.Millisecond

// addressShare is the limit for the address space divided by the largest map with room to grow. Go's heap needs
// addresses, too, and a member has up to three files open.
const addressShare = 16

// firstMapSize returns the size of the memory map with which a file is opened. The map costs only address space. It has
// room for the file to grow, as far as the limit of the process allows.
func firstMapSize(o Options, size int64) int64 {
	if o.ReadOnly {
		return mapSize(size)
	}
	ample := max(int64(o.InitialMmap), 4*size)
	if limit, ok := addressLimit(); ok {
		ample = min(ample, limit/addressShare)
	}
	return mapSize(max(size, ample))
}
