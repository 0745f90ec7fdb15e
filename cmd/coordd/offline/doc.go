// Package offline implements the commands that need no running cluster, such as snapshot restore. They work on
// snapshots, archives, the data of stopped members, and secrets. The commands snapshot save and revert use its code for
// these files, too.
//
// This package is not a supported API: programs should use client or embed.
//
// Besides the files of the commands, it has these parts:
//
//   - [ExamineDirectory] examines the data directory of a stopped member (inspect*.go).
//   - The files unpack*.go take a snapshot or the directory of a member out of a compressed file or an archive.
package offline
