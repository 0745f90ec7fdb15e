// Package vfs abstracts the file system for the WAL ([wal]) and the snapshot store ([snap]), so that tests can simulate
// disk faults and power cuts. The interface is small, so that each operation can be modelled and made to fail.
//
// This package is not a supported API: programs should use client or embed.
//
// [OS] is the file system of the operating system. Sync calls fdatasync where it exists. On
// Linux, with ext4 and XFS, WriteSync writes whole blocks with one direct write (O_DIRECT and
// O_DSYNC). Lock is an advisory lock that ends with the process.
//
// All types may be used from several goroutines at once. Package internal/test/simfs has the file systems for tests.
//
// [wal]: https://pkg.go.dev/github.com/coordd/coordd/wal
// [snap]: https://pkg.go.dev/github.com/coordd/coordd/snap
package vfs
