// Package power tests that a loss of power loses no acknowledged write, and needs no repair by hand.
//
// Each member, and their archive, has a real ext4 or XFS on a loop image that the test creates. A cut shuts
// such file systems down without a flush of their journals, and kills their members. After a new mount and
// start, each member must have each acknowledged write with its revision, the same hash and no alarm.
// Clusters of one member run, too, since no other member can hide a loss there.
//
// A cut drops what the kernel has not written. It does not model a disk that tears or reorders its writes,
// as package tests/internal/sim does.
//
// The commands rebuild and rejoin are held before a system call that changes a file. Then they are killed, lose power,
// or find their disks full. No old file may be lost, and a second run must finish the work.
//
// A short run samples these system calls. The flag -rounds 1 causes one fault at each call, and -rounds 4 all kinds.
// Each run also checks that a cut harms a member with --unsafe-no-fsync.
//
// The tests need root, loop devices, e2fsprogs and xfsprogs, and are skipped without them. They run in a
// mount namespace of their own, so no mount outlives them.
package power
