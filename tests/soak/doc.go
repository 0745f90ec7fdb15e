// Package soak tests whether a cluster stays correct, and stays the same size, as it ages. It needs root.
//
// It runs the cluster of docs/install.md#checklist-for-production with the machines, the faults and the load of package hosts.
// The run ends with a restore from the archive, which must have the keys that the watches have seen.
//
// # Terms
//
// The survivor is the member that no fault ends, so whatever it leaks adds up. A gauge is one thing that it
// could leak: heap, goroutines, open files or metric series.
//
// A tenant has a user, a role, a quota, a connection, a watch, a lock and keys, all with new names. It uses
// them once, and is then removed. So the data of the cluster hardly grow, and neither should a gauge.
//
// # Growth
//
// The samples of a gauge are split into quarters. The first is ignored, since buffers and caches fill in
// it. The level of a quarter is its lower quartile, which hides the peaks of faults, of the history
// before a compaction, and of the megabytes of buffers that the archive uses for a moment. A gauge keeps
// growing if its level rises by more than its tolerance both from the second quarter to the third, and from
// the third to the last.
//
// A member remembers the last write of each client in a slot, until it needs the room. The tenants would take
// a day to fill the slots, which looks like a leak. So the test fills them before its first sample.
//
// # Goroutines
//
// Beside those of package hosts, one goroutine runs the tenants, and one takes the samples. The test reads
// their results after they have ended, so there are no locks.
package soak
