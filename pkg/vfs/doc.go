// Package vfs abstracts the file system for the WAL ([wal]) and the snapshot store ([snap]), so that tests can simulate
// disk faults and power cuts. The interface is small, so that each operation can be modelled and made to fail.
//
// This package is not a supported API: programs should use client or embed.
//
// There are three file systems:
//
//   - [OS] is the file system of the operating system. Sync calls fdatasync where it exists. On
//     Linux, with ext4 and XFS, WriteSync writes whole blocks with one direct write (O_DIRECT and
//     O_DSYNC). Lock is an advisory lock that ends with the process.
//   - [NewMem] returns a file system in memory, which records what was made durable. [Mem.Crash]
//     returns a possible state of the disk after a power cut. [Mem.Kill] returns the state that the
//     next process sees after kill -9.
//   - [WithFaults] adds faults to another file system: the operations in a [Plan] fail, write in
//     part, are slow, or return wrong data.
//
// # Power cuts in Mem
//
// The model is a disk that obeys flushes and writes sectors of [SectorSize] bytes atomically, with
// a file system that keeps no order:
//
//   - Bytes written before the last Sync of their file survive.
//   - Each sector written since then has, independently of the others, its content from before or
//     after any one of those writes.
//   - If the length of a file has changed since the last Sync, the file has the old or the new
//     length.
//   - If a name was created, renamed or removed since the last SyncDir of its directory, this
//     change may be lost. Later changes may survive without earlier ones. A rename within a
//     directory is atomic.
//   - A directory whose parent was not synced may be missing, with all that it contains.
//
// The caller supplies the random source. The package uses no time and no global state, so a
// simulation with the same source gets the same disk.
//
// All types may be used from several goroutines at once. Mem cleans paths and takes relative ones
// as relative to its root.
//
// [wal]: https://pkg.go.dev/github.com/coordd/coordd/wal
// [snap]: https://pkg.go.dev/github.com/coordd/coordd/snap
package vfs
