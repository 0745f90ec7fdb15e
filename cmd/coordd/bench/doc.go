// Package bench puts load on a cluster and measures its throughput and latency, for the command coordd bench.
//
// This package is not a supported API: programs should use client or embed.
//
// [Run] carries out a [Plan] and returns a [Report]. It begins with a transaction that creates a marker
// below the prefix of the plan. The transaction fails if any key exists there, so no key of others can
// be overwritten. At the end, also after an interrupt, Run deletes its keys in small steps.
//
// # Latency at a fixed rate
//
// With Plan.Rate, each operation is due at a certain time, whether or not earlier ones have finished.
// Its latency is measured from that time. So if the cluster stalls for a second, the operations that were
// due in that second are slow, too. A benchmark that measures from the actual start has only one slow
// operation then, and hides the stall ("coordinated omission"). Operations that could not start before the
// end are a step of their own in the report, with the time that they have waited.
//
// Without a rate, each client starts an operation when its last one has ended. This finds the greatest
// rate, but its latencies hide stalls.
//
// # Workloads
//
// A workload is an entry of the table in workload.go. Its function prepares the run and returns the
// operation, which calls [timer.step] after each step with a latency of its own.
package bench
