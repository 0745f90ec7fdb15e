// Package large has a benchmark that maintains a cluster with much data under load. It needs Linux.
// It compacts, defragments, backs up and replaces members.
//
//	go test ./bench/large -bench Maintenance -benchtime 1x -mb 8000
//
// A second benchmark measures the command rebuild, without a load.
//
//	go test ./bench/large -bench Rebuild -benchtime 1x -mb 2000 -value 10000
//
// The data is in the system's temporary directory, which TMPDIR sets. It needs five times the space
// of -mb, and an interrupted run leaves it there.
//
// # Terms
//
// A step is one task of an operator, such as a backup. The load is what clients do during all steps.
// A tally is what the load and the monitor have observed during one step.
//
// # Goroutines and locks
//
// The goroutine of the benchmark runs the steps, and only it starts and stops members. The monitor
// is a goroutine that samples the memory and prints the progress. The load has goroutines for the
// puts, reads, watch and leases of each client. They all write to the tally, under run.mu.
package large
