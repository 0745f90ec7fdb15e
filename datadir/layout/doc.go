// Package layout lists the files of a data directory, and what becomes of each when a member's files are replaced.
//
// This package is not a supported API: programs should use client or embed.
//
// names.go has the names, and table.go has one row for each file. To add a file, add both. The tests of this package
// fail if a member or a swap leaves a file without a row, or treats a file of the member differently than
// its row says.
//
// # Terms
//
//   - Folder: the data directory, member, member/snap, the directory of the WAL, or member.new.
//   - Swap: a procedure that gives a data directory a new member, see [Swap].
//   - Fate: what one swap does with one file that it finds, see [Fate].
//
// The table says what happens to a file. The package that owns a swap decides the order of its renames and syncs, and
// the package that owns a file decides its format. Releases read each other's directories, so no name may change.
//
// Three procedures create a member without being a swap. A first start and an automatic restore find no old member. A
// takeover finds only files of etcd, and moves them to the folders named [EtcdFiles].
//
// The package has no goroutines and no locks.
package layout
