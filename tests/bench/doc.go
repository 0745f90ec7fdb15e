// Command bench measures coordd beside its earlier releases, etcd and ZooKeeper. It needs Linux.
// docs/benchmarks.md describes the method, and "go run ./bench -help" lists flags and workloads.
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
// # Clusters
//
// Each trial gets a new cluster, except with ZooKeeper. Java needs a long warm-up, so one cluster of
// ZooKeeper serves the whole run. It is idle during the trials of other systems.
//
// # Goroutines and processes
//
// One trial runs at a time. It waits for its workers, and only its own goroutine starts and stops
// members. Each member has a goroutine that waits for its process. If the process ends by itself,
// that goroutine cancels the context of the run, as SIGINT and SIGTERM do. The run then kills all
// members and removes their data. The kernel kills the members if this program is killed.
package main
