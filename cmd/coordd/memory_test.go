package main

import (
	"errors"
	"math"
	"runtime/debug"
	"testing"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"go.uber.org/zap"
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
