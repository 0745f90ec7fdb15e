// Package health observes the condition of a member, and derives from it which calls the member admits and what it
// reports about itself.
//
// This package is not a supported API: programs should use client or embed.
//
// Its parts are:
//
//   - [State] determines which calls a member admits, its status, its local alarms, and the answers to health checks.
//     docs/monitoring.md has the table.
//   - [DiskWatchdog] detects disks that hang, and [Relief] decides whether clients should move (stall*.go).
//   - [CatchUpTracker] follows members that lack much of the leader's data (catchup*.go).
//   - [GatherReports] collects what members say about themselves, for the call Describe (report*.go).
//
// # The state
//
// A State is a value with facts that the parts of the member have published. Collecting them waits neither for a
// disk nor for another member, so each call can do it.
//
// New requests read the state themselves, so no refusal comes late. A [Monitor] serves those that already wait.
// The goroutines of this part are [Monitor.Run], which starts [ContactProbe.Run], and [LagProbe.Run].
// Monitor.mu is taken before Changes.mu, and before the lock of the watch hub.
//
// A voter is cut off when no leader has answered it for three election timeouts. It then sends its clients away. Mere
// slowness refuses nobody by default, because some clients have only one endpoint. A replica times reads to find out
// whether it lags, and has no leader after one election timeout without a message.
package health
