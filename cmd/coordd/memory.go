package main

import (
	"errors"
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

// limitHeap makes the garbage collector keep the process within a limit, unless that is 0, or GOMEMLIMIT has set one.
// Otherwise the heap would grow to twice its live part, and the kernel would end the process.
func limitHeap(limit int64) {
	if limit > 0 && debug.SetMemoryLimit(-1) == math.MaxInt64 {
		debug.SetMemoryLimit(max(min(limit/100*heapPercent, limit-leastCache), limit/100*leastHeapPercent))
	}
}
