// Package doctor draws conclusions from descriptions of a cluster.
//
// A description is the response to the call Describe: the cluster as one member sees it, with a
// report of each member that has answered. [Summarize] returns the state of the cluster in a few
// figures. [Examine] returns findings: what was seen, what it means, and what to do next.
//
// Both are pure functions. They use no clock, since each report has the time of its member and its
// earlier counters. The package has no goroutines and no locks.
//
// # Invariants
//
//   - A member without a report never counts as working. So the number of tolerated failures, and
//     the members that may be restarted, err on the safe side.
//   - Advice is safe to follow also if the answering member is the one that is cut off. No step
//     deletes data of a member.
//   - Each [Fault] of a summary degrades it, and is one urgent finding with the same sentences.
//     A [Move] alone is only advice.
//   - All texts in results are printable. Names, paths and errors from members cannot control a
//     terminal, and they are quoted in commands.
//
// # Checks
//
// Each check is a method of exam, and is listed in checks. Those about members and their connections
// are in members.go, links.go and catchup.go, those about files in storage.go, and those about
// settings and clients in settings.go and revisions.go. symptoms.go merges the symptoms that the
// voters report, for slow.go and links.go. docs/monitoring.md lists the findings with their thresholds.
package doctor
