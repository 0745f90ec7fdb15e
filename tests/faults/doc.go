// Package faults injects faults into a cluster of processes. It kills and pauses members, cuts and
// slows the links between members and to clients, and makes disks slow, failing or full.
//
// # Network
//
// A [Network] relays all connections. Members advertise an address of the Network, and clients dial
// through it. The kernel's table of sockets tells which member has opened a connection. So each
// link has its own rules for each direction. A cut link holds bytes back and delivers them later,
// like TCP after lost packets. A slow link delivers them late, in small pieces. No bytes are lost
// or duplicated within a connection, because TCP would repair that. A connection can also be
// broken.
//
// # Disks
//
// A [Disk] handles each fsync and fdatasync of a process before the kernel does. It uses a seccomp
// filter with user notification (seccomp_unotify(2)). It can delay calls, or make one fail with
// EIO. It needs neither root nor a kernel module. The program is started through the test binary,
// which installs the filter and then executes the program. For this, TestMain must call [Become]
// first. [RunInSteps] uses such a filter to hold a command before each change of a file.
//
// A [SmallDisk] is a file system in memory that becomes full when its size is reduced. It requires
// root.
//
// # Plan
//
// A [Plan] is drawn from a seed. It contains the time, kind and duration of each fault. Faults of
// processes and of links have separate sequences, so a member can be killed while a link is cut.
// Each minute ends with a time without faults, in which leases must expire on time. [Site.Run]
// executes a plan. Faults of "the leader" hit the member that leads at that time.
//
// # Goroutines
//
// There are two goroutines for each relayed connection, one for each listener, one for each process
// with a Disk, and two for Run. [Network.Close] and [Disk.Wait] wait for theirs. The mutex of the
// Network guards rules and connections. No other mutex is taken while it is held.
package faults
