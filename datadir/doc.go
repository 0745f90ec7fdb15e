// Package datadir locates and locks the data directory of a member, creates the files of a new member, and finds those
// of a stopped or damaged one.
//
// This package is not a supported API: programs should use client or embed.
//
// Its parts are:
//
//   - [Dir] is the directory with its lock.
//   - [FindDataFile] finds the data file that the WAL of a stopped member continues (datafile.go).
//   - oldfiles.go has the files that a member keeps when it rejoins with a new id after damage.
//
// Package datadir/layout lists the files of the directory, and what a restore or a recovery does with each.
//
// # Why a crash leaves no half member
//
// The first start of a member creates its data file under a temporary name, renames the file when it
// is complete and durable, and then creates the WAL. A directory without a WAL belongs to no member,
// so the next start begins again, see [Dir.Create].
//
// That is not enough for a member that begins with the data of another cluster. If its creation were interrupted, the
// next start would create an empty cluster instead. So [Dir.Restore] creates everything in member.new, and renames this
// directory last. Without the directory member, a member does not start beside member.new, or beside the member.old
// that coordd recover of release 0.9.0 or earlier has left, see [Dir.Make].
package datadir
