package backend

// remapTimeout is 0, so each commit retires the shared read transaction at once. The map is so small that tests outgrow
// it, and the virtual time of testing/synctest does not pass while bbolt waits for that transaction.
const remapTimeout = 0

// minMemberMap saves a member with little data from moving its map, for which it must wait for its slowest reader.
const minMemberMap = 16 << 20

// firstMapSize returns the size of the memory map with which a file is opened. On Windows, bbolt extends the file to
// that size, so any room in proportion to the file would multiply it each time.
func firstMapSize(o Options, size int64) int64 {
	if o.Member != 0 {
		size = max(size, minMemberMap)
	}
	return mapSize(size)
}
