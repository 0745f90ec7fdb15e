package main

import (
	"errors"
	"math"
	"runtime/debug"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"go.uber.org/zap"
)

// heapPercent is the part of the cgroup's memory limit for Go. The rest is for the page cache and the kernel.
const heapPercent = 85

// limitMemory makes the garbage collector keep the process within the memory limit that ofCgroup returns, unless
// GOMEMLIMIT has set one. Otherwise the heap would grow to twice its live part, and the kernel would end the process.
func limitMemory(ofCgroup memlimit.Provider, lg *zap.Logger) {
	if debug.SetMemoryLimit(-1) != math.MaxInt64 {
		return
	}
	switch limit, err := ofCgroup(); {
	case errors.Is(err, memlimit.ErrNoLimit), errors.Is(err, memlimit.ErrNoCgroup), errors.Is(err, memlimit.ErrCgroupsNotSupported):
	case err != nil:
		lg.Info("cannot read the memory limit of the cgroup; if there is one, set GOMEMLIMIT", zap.Error(err))
	default:
		bytes := int64(min(limit/100*heapPercent, math.MaxInt64))
		debug.SetMemoryLimit(bytes)
		lg.Info("following the memory limit of the cgroup", zap.Uint64("cgroup-bytes", limit), zap.Int64("go-memory-limit-bytes", bytes))
	}
}
