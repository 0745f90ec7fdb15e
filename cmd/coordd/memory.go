package main

import (
	"errors"
	"fmt"
	"math"
	"runtime/debug"
	"slices"
	"time"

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

// memoryPoll is the time between two looks at the limit of the cgroup.
const memoryPoll = 2 * time.Second

// memoryLimit is the memory that the member may use. One goroutine may use it.
type memoryLimit struct {
	bytes    int64             // 0 = no limit
	ofCgroup memlimit.Provider // nil if the limit is configured
	ownsHeap bool              // GOMEMLIMIT is not set
	failing  bool              // the last look has failed
	lg       *zap.Logger
}

// newMemoryLimit returns the configured limit, or else that of the cgroup, and applies it to the heap.
func newMemoryLimit(configured int64, ofCgroup memlimit.Provider, environ []string, lg *zap.Logger) *memoryLimit {
	m := &memoryLimit{
		ownsHeap: !slices.Contains(environ, "GOMEMLIMIT=off") && debug.SetMemoryLimit(-1) == math.MaxInt64,
		lg:       lg,
	}
	if configured == 0 {
		m.ofCgroup = ofCgroup
		m.follow()
	} else {
		m.set(configured)
	}
	return m
}

// follow reads the limit of the cgroup, and reports whether it has changed.
func (m *memoryLimit) follow() bool {
	if m.ofCgroup == nil {
		return false
	}
	limit, err := m.ofCgroup()
	switch {
	case errors.Is(err, memlimit.ErrNoLimit),
		errors.Is(err, memlimit.ErrNoCgroup),
		errors.Is(err, memlimit.ErrCgroupsNotSupported):
		limit, err = 0, nil
	case err != nil && !m.failing:
		m.lg.Info("cannot read the memory limit of the cgroup; if there is one, set --max-memory-bytes", zap.Error(err))
	case limit >= 1<<60:
		limit = 0
	}
	if m.failing = err != nil; m.failing || int64(limit) == m.bytes {
		return false
	}
	m.lg.Info("following the memory limit of the cgroup", zap.Uint64("cgroup-bytes", limit))
	m.set(int64(limit))
	return true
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

// set makes the garbage collector keep the process within a limit. Otherwise the heap would grow to twice its live
// part, and the kernel would end the process.
func (m *memoryLimit) set(limit int64) {
	m.bytes = limit
	warnOfMemory(limit, m.lg)
	if m.ownsHeap && limit == 0 {
		debug.SetMemoryLimit(math.MaxInt64)
	} else if m.ownsHeap {
		debug.SetMemoryLimit(max(min(limit/100*heapPercent, limit-leastCache), limit/100*leastHeapPercent))
	}
}
