//go:build !windows

package backend

import "time"

// remapTimeout is how long a commit within remapZone may take before the shared read transaction is retired.
const remapTimeout = 20 * time.Millisecond

// firstMapSize returns the size of the memory map with which a file is opened. It costs only address space.
func firstMapSize(o Options, size int64) int64 { return mapSize(max(int64(o.InitialMmap), 4*size)) }
