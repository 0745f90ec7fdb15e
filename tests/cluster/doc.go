// Package cluster starts clusters for tests. The members are either processes of the program, which
// can be killed and paused, or nodes embedded in the test.
//
// # Processes
//
// [New] starts members as processes on free ports of the loopback interface. Each has a data
// directory and a log file. New waits until each log contains the line that the member is ready.
// [Member.Kill] ends a member with SIGKILL, and [Member.Stop] with SIGTERM. [Member.Start] starts
// it again with the same data and ports. [Member.Pause] stops it with SIGSTOP until
// [Member.Resume]. The kernel kills the processes if the test dies first. If a test fails, it
// prints the end of each log and keeps the logs (see [Artifacts]). [Run] runs the program until it
// ends, for tests of failures.
//
// The processes of a test check their own state ([SelfChecks]). Those of a benchmark do not.
//
// [Main] builds the program once for each test binary, from the module in the parent directory. If
// the environment variable COORDD_BINARY is set, the tests use that program instead.
//
// # Embedded nodes
//
// [Embed] starts nodes in the process of the test. They are connected in memory, and clients use
// node.Dialer.
//
// # Clients
//
// Both kinds of clusters provide etcd's own client ([Cluster.Etcd]) and the client of package
// client ([Cluster.Native]), so one test can use both.
//
// # Goroutines
//
// Each process has one goroutine, which waits for its end and closes Member.exited. There are no
// other background goroutines. The methods of a Member are safe for concurrent use. Member.mu
// guards the current process.
package cluster
