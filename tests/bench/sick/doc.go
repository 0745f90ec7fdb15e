// Command sick measures what clients notice when a member of coordd or etcd is sick but not dead.
// It needs Linux and root. docs/benchmarks.md describes the method, and -help lists the flags.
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
