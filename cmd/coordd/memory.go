package main

import (
	"errors"
	"fmt"
	"math"
	"runtime/debug"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"go.uber.org/zap"
)

const (
	// heapPercent is the part of the memory limit for Go. The rest is for the page cache and the kernel.
	heapPercent = 85
	// A small limit leaves leastCache to those, down to leastHeapPercent. The pages of the program alone take half of
	// it, and a member that must read them again and again stands still.
	leastCache       = 96 << 20
	leastHeapPercent = 60
)

// memoryLimit returns the memory that the member may use: configured, or else what ofCgroup returns, or 0.
func memoryLimit(configured int64, ofCgroup memlimit.Provider, lg *zap.Logger) int64 {
	if configured != 0 {
		return configured
	}
	switch limit, err := ofCgroup(); {
	case errors.Is(err, memlimit.ErrNoLimit), errors.Is(err, memlimit.ErrNoCgroup), errors.Is(err, memlimit.ErrCgroupsNotSupported):
	case err != nil:
		lg.Info("cannot read the memory limit of the cgroup; if there is one, set --max-memory-bytes", zap.Error(err))
	case limit < 1<<60:
		lg.Info("following the memory limit of the cgroup", zap.Uint64("cgroup-bytes", limit))
		return int64(limit)
	}
	return 0
}

// leastMemory is the smallest limit within which a member is known to stay under any load. Below absurdMemory, not even
// the program fits.
const leastMemory, absurdMemory = 200e6, 16 << 20

// checkMemory returns an error for a configured limit whose unit must have been forgotten.
func checkMemory(configured int64) error {
	if 0 < configured && configured < absurdMemory {
		return fmt.Errorf("--max-memory-bytes is %d bytes, but a member needs 200 MB: add a unit, as in 512MiB", configured)
	}
	return nil
}

// warnOfMemory logs a limit that may be too small.
func warnOfMemory(limit int64, lg *zap.Logger) {
	if 0 < limit && limit < leastMemory {
		lg.Warn("the limit of memory is below 200 MB, so large requests may fail or end the member", zap.Int64("limit-bytes", limit))
	}
}

// limitHeap makes the garbage collector keep the process within a limit, unless that is 0, or GOMEMLIMIT has set one.
// Otherwise the heap would grow to twice its live part, and the kernel would end the process.
func limitHeap(limit int64) {
	if limit > 0 && debug.SetMemoryLimit(-1) == math.MaxInt64 {
		debug.SetMemoryLimit(max(min(limit/100*heapPercent, limit-leastCache), limit/100*leastHeapPercent))
	}
}
