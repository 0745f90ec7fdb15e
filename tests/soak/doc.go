// Package soak tests whether a cluster stays correct, and stays the same size, as it ages. It needs root.
//
// It runs the cluster of docs/production.md with the machines, the faults and the load of package hosts.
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
// # Caches
//
// A member has bounded tables that the tenants would take hours to fill, which looks like a leak: the slots with the
// last write of each client, verified passwords, used credentials, and the TTLs of leases. So the test fills them
// before its first sample (fill_test.go). It also keeps the ring of recent events full (ring_test.go). Tokens need no
// filling, because they are freed after five idle minutes. If you add such a table to the member, fill it here.
//
// # Growth
//
// In a long run, the heap is judged by its trend: the slope of a line through the lower quartile of the samples.
// The first minutes are left out, in which the member still has the tokens of the filling. The lower quartile
// hides the peaks of faults, and of the megabytes of buffers that a member uses for a moment. The trend must stay
// within a tolerance in both directions, because a fall could hide a leak. testdata/leak.go is a leak that must fail.
//
// The other gauges, and the heap in a short run, are judged by quarters of the run. The first is ignored. The level
// of a quarter is its lower quartile. A gauge keeps growing if its level rises by more than its tolerance both from
// the second quarter to the third, and from the third to the last.
//
// The tolerances are 1 MB an hour for the trend, in a run of an hour or more, and otherwise 8 MiB of heap, 20
// goroutines, 5 open files and 20 metric series. A failed run saves early and late profiles, for go tool pprof
// -diff_base. The trend of members that lack CPU time is too noisy to judge, so give a long run a high priority.
//
// # Goroutines
//
// Beside those of package hosts, one goroutine runs the tenants, one takes the samples, and two keep the ring full.
// The test reads their results after they have ended, so there are no locks.
package soak
