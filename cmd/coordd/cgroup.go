package main

import (
	"errors"
	"io/fs"
	"math"
	"os"
	"path"
	"strconv"
	"strings"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// cgroupLimit returns the memory above which the kernel ends or throttles this process. It is a memlimit.Provider.
func cgroupLimit() (uint64, error) {
	limit, err := memlimit.FromCgroup()
	if errors.Is(err, memlimit.ErrNoLimit) {
		limit, err = math.MaxUint64, nil
	}
	// Some programs lower memory.high to nothing for a moment, to reclaim memory.
	return min(limit, max(memoryHigh(os.DirFS("/")), leastMemory)), err
}

// memoryHigh returns the lowest memory.high of this process's cgroup and those above it, or math.MaxUint64.
func memoryHigh(root fs.FS) uint64 {
	lowest := uint64(math.MaxUint64)
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // other systems have none
	for line := range strings.Lines(string(groups)) {
		group, found := strings.CutPrefix(strings.TrimSpace(line), "0::/") // only version 2 has that limit
		for dir := "/" + group; found; dir, found = path.Dir(dir), dir != "/" {
			text, _ := fs.ReadFile(root, path.Join("sys/fs/cgroup", dir, "memory.high")) // may be missing, or "max"
			if high, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64); err == nil {
				lowest = min(lowest, high)
			}
		}
	}
	return lowest
}
