//go:build !linux && !darwin && !windows

package vfs

import "math"

// DiskSize returns a capacity of 0, which means that the size of the disk is unknown.
func DiskSize(string) (free, capacity int64, err error) { return math.MaxInt64, 0, nil }
