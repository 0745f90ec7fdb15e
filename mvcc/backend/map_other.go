//go:build !windows

package backend

import "time"

// remapTimeout is how long a commit within remapZone may take before the shared read transaction is retired.
const remapTimeout = 20 * time.Millisecond

// largestMap returns the size of the largest map with room to grow, under a limit for the address space.
func largestMap(limit int64) int64 {
	const (
		forGo     = 4 << 30
		openFiles = 3
	)
	return max((limit-forGo)/openFiles, limit/16)
}

// firstMapSize returns the size of the memory map with which a file is opened. The map costs only address space. It has
// room for the file to grow, as far as the limit of the process allows.
func firstMapSize(o Options, size int64) int64 {
	if o.ReadOnly {
		return mapSize(size)
	}
	ample := max(int64(o.InitialMmap), 4*size)
	if limit, ok := addressLimit(); ok {
		ample = min(ample, largestMap(limit))
	}
	return mapSize(max(size, ample))
}
