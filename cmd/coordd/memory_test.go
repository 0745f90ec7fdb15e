package main

import (
	"errors"
	"math"
	"runtime/debug"
	"testing"
	"testing/fstest"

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
		newMemoryLimit(0, func() (uint64, error) { return c.cgroup, c.err }, nil, zap.NewNop())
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

func TestLimitThatChanges(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64))
	own, slice := new(fstest.MapFile), new(fstest.MapFile)
	root := fstest.MapFS{
		"proc/self/cgroup":                  {Data: []byte("4:cpu:/other\n0::/a.slice/b.service\n")},
		"sys/fs/cgroup/a.slice/memory.high": slice, "sys/fs/cgroup/a.slice/b.service/memory.high": own,
	}
	var failure error
	m := newMemoryLimit(0, func() (uint64, error) { return memoryHigh(root), failure }, nil, zap.NewNop())
	for _, c := range []struct {
		own, slice string
		err        error
		changed    bool
		heap       int64
	}{
		{"max", "max", nil, false, math.MaxInt64},
		{"20000000000", "max", nil, true, 17e9},
		{"20000000000", "10000000000", nil, true, 85e8},
		{"max", "max", errors.New("too many open files"), false, 85e8},
		{"max", "max", nil, true, math.MaxInt64},
	} {
		own.Data, slice.Data, failure = []byte(c.own+"\n"), []byte(c.slice+"\n"), c.err
		if changed := m.follow(); changed != c.changed || debug.SetMemoryLimit(-1) != c.heap {
			t.Errorf("%+v: changed %t, to %d", c, changed, debug.SetMemoryLimit(-1))
		}
	}
}
