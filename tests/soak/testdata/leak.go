// This file is a deliberate bug. make soak LEAK=1 adds it to cmd/coordd, and the check of the heap must then fail.

package main

import "time"

// leakPerHour is the size of the leak, in bytes.
const leakPerHour = 2e6

// leakedBlock has a size that the allocator does not round up.
type leakedBlock struct {
	next *leakedBlock
	_    [504]byte
}

var leaked *leakedBlock

func init() {
	go func() {
		start, size := time.Now(), 0.0
		for range time.Tick(time.Second) {
			for ; size < leakPerHour*time.Since(start).Hours(); size += 512 {
				leaked = &leakedBlock{next: leaked}
			}
		}
	}()
}
