package main

import (
	"fmt"
	"math"
	"slices"
	"strconv"
)

// figures are the results of a trial, by name.
type figures map[string]float64

// Names of figures.
const (
	rate         = "operations/s"
	p50          = "p50, ms"
	p99          = "p99, ms"
	slowest      = "slowest, ms"
	serverCPU    = "CPU of members per operation, µs"
	generatorCPU = "CPU of the load generator per operation, µs"
	memory       = "memory per member, MB"
	resident     = "resident memory per member, with mapped files, MB"
	memberCPU    = "CPU of a member, ms/s"
	memberDisk   = "written by a member, kB/s"
	errorCount   = "errors" // in a workload without faults
	duration     = "duration, ms"
	pause        = "pause, ms"
	ackedPuts    = "acknowledged puts"
	leaderKills  = "kills of the leader"
	failedPuts   = "failed puts"
	unknownPuts  = "failed puts with an unknown outcome"
	surplus      = "versions above the acknowledged puts"
	deficit      = "versions below the acknowledged puts"
)

// Names of the figures of Kubernetes' workloads.
const (
	watchLag     = "p99 of the lag of watches, ms"
	missedEvents = "missed events"
	diskBytes    = "bytes to a member's disk per byte of values"
	valueRate    = "values, MB/s"
	mostNodes    = "most nodes within the objectives"
	snapshots    = "snapshots for the new member"
	elections    = "elections"
	lostLeases   = "lost leases"
	slowPuts     = "puts above 1 s"
	failedSteps  = "failed steps"
)

// summed are the figures that tables show as the sum of all rounds. A median would hide a rare error.
var summed = []string{
	errorCount, ackedPuts, failedPuts, unknownPuts, surplus, deficit, leaderKills,
	missedEvents, elections, lostLeases, slowPuts, failedSteps, lateCompactions,
}

// median returns the median of at least one value.
func median(values []float64) float64 {
	v := slices.Sorted(slices.Values(values))
	return (v[(len(v)-1)/2] + v[len(v)/2]) / 2
}

func sum(values []float64) (total float64) {
	for _, v := range values {
		total += v
	}
	return total
}

// number formats a value that is not negative with three significant digits, or all before the point.
func number(v float64) string {
	switch {
	case v == math.Trunc(v) || v >= 99.95:
		s := strconv.FormatFloat(v, 'f', 0, 64)
		for i := len(s) - 3; i > 0; i -= 3 {
			s = s[:i] + "," + s[i:]
		}
		return s
	case v >= 9.995:
		return fmt.Sprintf("%.1f", v)
	}
	return fmt.Sprintf("%.2f", v)
}
