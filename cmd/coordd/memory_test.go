package main

import (
	"errors"
	"math"
	"runtime/debug"
	"testing"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

func TestLimitMemory(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	for _, c := range []struct {
		before int64
		cgroup uint64
		err    error
		want   int64
	}{
		{math.MaxInt64, 100e9, nil, 85e9},
		{math.MaxInt64, 200e6, nil, 120e6},
		{200e9, 100e9, nil, 200e9}, // GOMEMLIMIT
		{math.MaxInt64, math.MaxUint64, nil, math.MaxInt64},
		{math.MaxInt64, 0, memlimit.ErrNoLimit, math.MaxInt64},
		{math.MaxInt64, 0, errors.New("unreadable"), math.MaxInt64},
	} {
		debug.SetMemoryLimit(c.before)
		limitHeap(memoryLimit(0, func() (uint64, error) { return c.cgroup, c.err }, zap.NewNop()))
		if got := debug.SetMemoryLimit(-1); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestSmallLimitsOfMemory(t *testing.T) {
	for limit, want := range map[int64][2]bool{0: {}, 512: {true, true}, 50e6: {false, true}, 200e6: {}} {
		core, logs := observer.New(zap.WarnLevel)
		warnOfMemory(limit, zap.New(core))
		if got := [2]bool{checkMemory(limit) != nil, logs.Len() > 0}; got != want {
			t.Errorf("%d bytes: refused and warned: %v", limit, got)
		}
	}
}
