// Command sick measures what clients notice when a member of coordd or etcd is sick but not dead.
// It needs Linux, root, iproute2, nftables, e2fsprogs and loop devices. docs/performance.md#gray-failures
// has the results, and -help lists the faults, suites and flags.
//
// # Usage
//
// "make bench-sick" runs two clusters side by side, but only one for a starved member. Use
// SICK='-parallel 1' if the machine is more than 85 % busy. Paths in SICK are relative to tests.
//
//	# one fault, with the members' logs
//	-scenarios leader-slowdisk -servers coordd -rounds 1 -logs /path/to/logs
//	# slow members, without and with --refuse-when-slow
//	-scenarios slow,slow+refuse -servers coordd
//	# the CPU time of idle clusters
//	-scenarios idle -servers coordd,old=/path/to/old -parallel 2
//	# merge the results that -save has written, and draw them
//	-svg /path/to/sick.svg a.jsonl b.jsonl
//
// Ctrl-C removes all that the benchmark has created. Do not send SIGKILL to its child processes, which
// could leave an image frozen.
//
// # Figures
//
// There are four kinds of clients, which results.go lists. etcd's client has the keepalive settings of
// Kubernetes. Each client has a watch and a lease of 5 s, and each kind starts a put and a linearizable
// get every 20 ms. A call fails after 3 s. It is bad if it fails or takes more than 100 ms.
//
//   - lost s: the share of bad calls, times the window
//   - last bad s, last failed s: the start of the last such call, since the start of the fault
//   - stale s: the highest age of a watch's newest event
//   - lock pause s: the longest time without a holder, while the clients of a kind hold one lock in turn
//   - two holders: the holds that overlap
//   - leader changes, terms: as one follower counts them; a failed election can count as a change
//   - machine busy %: the use of all CPUs; near 100, clusters cause bad calls in each other
//
// Times are medians of the rounds, and counts are those of the worst round. The tables mark each figure
// that misses its target in targets.go. A starved member gets 3 % of the CPU time, which is barely enough
// for this load. On a slow machine, clients that know no other member can therefore lose their leases.
//
// # Terms
//
// A scenario is a fault, the role of the member that has it, and options. A trial runs one scenario
// on a new cluster of one server, and returns a result. The window is the measured time of a trial.
// A group is six clients of one kind, and its tally counts their calls. The bystander is a healthy
// follower that is at neither end of a broken link. A target is the highest accepted value of a
// figure.
//
// # Processes
//
// The program starts itself again for each trial, in new network and mount namespaces. That process
// runs the clients, and creates a network namespace and a file system for each member. So trials
// share only processors and memory, and no packet or rule reaches the network of the machine.
//
// The kernel removes all of this when the processes end, except for a frozen file system. So a
// trial is never killed. It gets SIGTERM if the run is interrupted or dies, and then ends its fault
// before it kills its members. The goroutines of clients end with the process of their trial.
package main
