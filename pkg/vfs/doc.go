// Package vfs has the operations on files that must survive crashes and disk faults, and a file system interface with
// which tests simulate both.
//
// This package is not a supported API: programs should use client or embed.
//
// Its parts are:
//
//   - [FS] is the file system of the WAL ([wal]) and the snapshot store ([snap]). [NoSync] omits every fsync.
//   - [WriteAtomically] creates or replaces a file by a rename (atomicfile.go).
//   - [WriteState] and [ReadState] keep a small value with a checksum in a file (statefile.go).
//   - [OpenFile] and [ReplaceOpenFile] handle files that are in use, also on Windows (inuse.go).
//   - [TrackScratch] records temporary copies of data, for their removal at an abrupt end (scratch.go).
//   - [RunWatched] abandons an operation that makes no progress (watchdog.go).
//
// # The file system
//
// The interface is small, so that each operation can be modelled and made to fail.
//
// [OS] is the file system of the operating system. Sync calls fdatasync where it exists. On
// Linux, with ext4 and XFS, WriteSync writes whole blocks with one direct write (O_DIRECT and
// O_DSYNC). Lock is an advisory lock that ends with the process.
//
// The file systems and their files may be used from several goroutines at once. Package internal/test/simfs has the
// file systems for tests.
//
// [wal]: https://pkg.go.dev/github.com/coordd/coordd/wal
// [snap]: https://pkg.go.dev/github.com/coordd/coordd/snap
package vfs
