// Command bench measures coordd beside its earlier releases, etcd and ZooKeeper. It needs Linux.
// docs/performance.md has the results, and "go run ./bench -help" lists systems, workloads and flags.
//
// # Usage
//
// A system that is not installed is left out. These commands install the peers:
//
//	bash .ci/programs etcd-3.7
//	apt-get install default-jre-headless libzookeeper-java
//
// "make bench" rewrites the first two tables of docs/performance.md, and draws their plot. With flags
// in BENCH, it changes no page, and prints all figures of each workload. Some useful flags:
//
//	# a quick comparison
//	-systems coordd:etcd,etcd -workloads put-512 -rounds 3 -time 1s
//	# changes since a release, for users of etcd's client
//	-systems coordd:etcd,COMMIT:etcd -workloads all
//	# two builds of your own
//	-systems /path/to/new:coordd,/path/to/old:coordd
//	# the limit that gRPC and etcd's client set
//	-systems coordd:etcd,floor -workloads put-512,get-512
//	# the cost of 1,000 quotas
//	-systems coordd,quotas -workloads put-512 -rounds 7
//	# the cost of an archive on the same disk
//	-systems archiving,coordd -workloads kube-busy -nodes 200 -time 10s -prev-kv
//	# restarts of a large member
//	-systems coordd -workloads restart,restart-term,restart-cold -members 1 -keys 2000000 -value 1000
//	# profiles for go tool pprof, which slow the workload down
//	-systems coordd -workloads put-512 -rounds 1 -time 10s -profiles /path/to/profiles
//
// If the system's temporary directory is in memory, flushes cost nothing. Choose a disk with -dir then.
//
// # Terms
//
// A system is a server program together with the Go client that drives it. A workload is one kind of
// load. A trial runs one workload on one cluster of one system, and returns figures. A round has one
// trial of each system. The order of the systems rotates from round to round, so a drift of the
// machine's speed affects all of them. Ratios are computed within a round.
//
// A conn is one instance of a client, with one connection to each member that it knows. A worker is
// a goroutine that makes one call at a time. Workers share conns.
//
// A plane is three simulated API servers of Kubernetes, for the workloads kube*. Its mix lists the
// resources that it writes. Its background is the goroutines of its watch caches, compactions and
// leases. A step is a task of an operator during the writes. Each write is recorded with its planned
// time, and the figures of a period are computed from these records afterwards.
//
// # Figures
//
// docs/performance.md#method defines the figures that it shows. A cell is the median of the rounds,
// but errors and counted puts are sums. The load runs for a fifth of the measured time before the
// measurement begins. CPU time is the sum of all members. Bytes to the disk are write_bytes of the
// members' processes, which omit the file system's journal. Election timeouts are random, so a single
// round says little about pauses. The workload restart-cold cannot empty the cache of a virtual
// machine's host.
//
// The workload kills compares each key's version with its acknowledged puts. A higher version means
// that a put was applied twice, or despite an error, and a lower one that a put was lost. With etcd's
// client, every error counts as an unknown outcome.
//
// # The load of Kubernetes
//
// kube_mix.go has the resources, with their sizes and rates. The rates of Leases and the writes and
// events of a pod follow a control plane of Kubernetes 1.34 with simulated nodes (kwok). The rate of
// new pods and the sizes of pods and nodes are assumptions.
//
// A write is a transaction that compares mod_revision. Its latency and the lag of its event count from
// its planned time, so a pause counts for every write that it delays. Missed events are acknowledged
// writes whose event is missing, repeated, out of order, or without a requested previous pair.
//
// Kubernetes compacts every five minutes. The shorter interval here makes compaction cost more for
// each write, but each round includes that work, and the history fits in the machine's memory.
//
// # Clusters
//
// Each trial gets a new cluster, except with ZooKeeper. Java needs a long warm-up, so one cluster of
// ZooKeeper serves the whole run, with a heap of up to 1 GB for each member. It is idle during the
// trials of other systems. A trial of coordd begins when the cluster has its highest format level.
// Earlier releases of coordd are built from the git history, and get the client of this checkout.
//
// # Known bottlenecks
//
//   - Every write passes three goroutines, which more cores do not shorten. Divide the times of
//     Node.drive, Loop.Run and Backend.commitLoop in a profile by the number of writes. The largest
//     result bounds the throughput.
//   - Events and pages of keys are limited by the clients, which share the cores with the members.
//   - Passing on a lock takes two entries and one round trip. Most of its time goes into flushes and
//     into waking threads.
//   - The index keeps each revision until a compaction, so a higher throughput needs more memory.
//   - To remove a compacted row, bbolt writes the rows beside it again. To see that cost, compare
//     kube-busy with "-compact 1h" and "-compact 5s".
//   - Replacements are limited by the CPUs. The slowest puts come when the new member applies its backlog.
//   - The compiler gains little from a profile (go build -pgo), so "make dist" uses none.
//
// # Goroutines and processes
//
// One trial runs at a time. It waits for its workers, and only its own goroutine starts and stops
// members. Each member has a goroutine that waits for its process. If the process ends by itself,
// that goroutine cancels the context of the run, as SIGINT and SIGTERM do. The run then kills all
// members and removes their data. The kernel kills the members if this program is killed.
package main
