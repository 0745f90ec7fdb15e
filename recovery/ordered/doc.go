// Package ordered carries out an order at the start of a member, see package order. That is the recovery for
// containers, in which nobody can stop a member and run a command beside it.
//
// This package is not a supported API: programs should use client or embed.
//
// Its parts are:
//
//   - [Obey] carries out the order.
//   - [MachineOf] turns the settings of a member into a [rebuild.Machine], also for the commands rebuild and rejoin
//     (machine.go).
//
// # What an order does
//
// [Obey] only decides when to call [rebuild.Rebuild] and [rebuild.Rejoin], which it never forces. So all their
// guards apply. Until one of them has acted, or the order has proved to be none of its business, the member waits.
//
// # Terms
//
//   - Named cluster: one that the order replaces.
//   - Rebuilder: the member that the order names. With [order.Nobody], there is none, and members only rejoin.
//   - Later cluster: one that is not named, and has a higher revision than the author of the order has seen, or says
//     that it has replaced a named one. The result of the order is one, and so is each cluster that follows it: a
//     rebuild begins above the revisions of its sources, and here also above the one in the order. Unlike a descent,
//     a revision shows in each snapshot, and across any number of rebuilds. It never chooses data.
//   - Spent: a member, the archive or a snapshot shows a later cluster.
//   - Vacant: a directory that shows no cluster, as after a lost disk.
//   - Waiter: a member that waits in this package.
//
// # Invariants
//
//   - A member with data of a cluster that is not named starts as without the order. So the files of the new cluster
//     are the record that the order was carried out, and there is no other record that could be lost or outdated.
//     A member that a rejoin has prepared starts when its cluster answers, and is a proof of that cluster until then.
//   - A member never starts on data of a named cluster.
//   - Nobody rebuilds under a spent order.
//   - A vacant directory cannot show that its order is spent. So a vacant rebuilder needs an answer from each address
//     in its settings, readable backups, and a backup of a named cluster.
//   - An order reaches a member by a restart. So the rebuild also gets the last answers of members that are down, and
//     refuses if they have shown newer data. A waiter remembers these answers only until its own restart.
//   - A waiter answers before it asks, and goes on answering while it rebuilds. So of two rebuilders with different
//     orders that reach each other, at least one sees the other, and waits.
//   - A waiter describes itself only after it has looked at its backups, since these may be on a volume of its own.
//     It shows its snapshots of the named clusters, and the rebuild refuses if one is newer.
//   - A waiter holds no lock between its attempts, and reads its directory again before each. So an operator can get
//     past a refusal by running the commands beside it.
//
// # Goroutines and locks
//
// [Obey] makes all decisions in the goroutine of its caller. Another goroutine repeats the reason for the wait, and
// the network answers questions in its own. Those read atomic pointers. All have ended when Obey returns. The mutex of
// type notice only orders the calls of Config.OnWait.
package ordered
