// Package sessions ends the sessions in restored data, before a new cluster begins with them.
//
// This package is not a supported API: programs should use client or embed.
//
// Restored data have the leases of an earlier moment, and programs that have kept running would go on renewing them. So
// a lock that was released in the lost writes would return with its queue, and two holders would pass their fences.
// Revoking the leases is no cure: a newcomer would take the lock while its holder has not noticed anything yet.
//
// # Terms
//
//   - Session: a granted lease with a TTL of at most ten minutes, or any lease that has an owner key of a lock or an
//     election. Longer leases mostly have data, and their programs do not expect them to end. The lease of a put with a
//     TTL is treated like them.
//   - Stand-in: the lease that takes over the keys of a session. It has the same TTL, name and owner, and an id that no
//     client knows. So nobody renews it, and it expires one whole TTL after the start of the new cluster.
//
// # Invariants
//
//   - No fence on the revision or the lease of a stand-in's key passes. The key is deleted and created again at a
//     revision that no cluster has used. If its name has the id of its lease, it is renamed, so that it is still
//     recognized.
//   - The keys keep their values and the order of their creation. So each lock keeps its queue, and blocks newcomers
//     until every former holder has had the time to stop.
//   - A long session keeps its id if it also has data. Only its owner keys move to the stand-in. Its renewals
//     succeed, so its program may not notice that, and the [Report] names it.
//   - The result follows from the data and [Options] alone, so initial members that agree on both get the same data.
//     If a change alters the result, they must not agree with earlier releases any more: see restored.Agreement.
//   - The result is an ordinary data file of the same format level. Data without leases are not changed at all.
//
// # Revisions
//
// A restored cluster raises its revision at its start, by the revision clock. The keys of stand-ins need unused
// revisions before that, so [End] raises it, too. The start would take that for data which are ahead of the clock, if
// little time has passed or the clock has stepped back, and would change to 16 digits. So End records the revision that
// it has found, and [FirstRevision] continues from there. At format level 1, each raise adds a large minimum, which
// would move the cluster ahead of its clock. There, the start does not raise the revision again.
//
// # Without a time
//
// With etcd's flags, each initial member is restored on its own, and a majority starts without the others. They cannot
// agree on a time, so End raises the revision by fixed numbers, and only the start uses the clock. If the old cluster
// was never restored, the revisions of the stand-ins are still unused. Otherwise, a lost write may have created a key
// that is not renamed at the very revision of its stand-in. Then the fence of that one holder passes until the stand-in
// expires. No other holder passes meanwhile, because the key exists and has one revision.
//
// The package has no goroutines and no locks.
package sessions
