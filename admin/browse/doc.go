// Package browse reads keys for people, through the client API: as a tree of folders, and with their history. It needs
// only the permission to read these keys.
//
// This package is not a supported API: programs should use client or embed.
//
// Its parts are:
//
//   - [TreeReader] lists the keys and folders below a prefix (tree.go), within a [Scope] (scope.go).
//   - [HistoryKeys] reads the versions of a key or a prefix. The following sections describe that part.
//
// # Terms of the history
//
// An event is a put or a deletion of one key. The compacted revision is the oldest one that the
// cluster can read, and it has all events from there on. A survivor is a version that was written
// before the compacted revision and was still current there. It has no event any more.
//
// # Reading the newest events
//
// A watch only runs forward, and has no end. A [HistoryFollower] ends a watch at a revision: by an event at or
// after it, or by a progress notification, which it requests. A [HistoryWalk] goes back in windows of
// revisions, with one watch for each. Its windows grow while they have few events. It gives up a crowded
// window and takes its newer part, so the number of events that it reads hardly depends on the history.
// The server still reads all rows from the start of a window to the next event after it.
//
// [HistoryKeys.List] walks to the start of the newest events, and keeps only their revisions. [History.Each]
// then watches from that start. Both ask for no more events of a revision than the limit needs. A server may ignore
// that, so the start is counted from the end of its revision.
//
// # Invariants
//
//   - Nothing here writes.
//   - Each wait for the cluster has a time limit. The whole read has none.
//   - The memory for values does not depend on the length of the history. The client holds the events
//     of one revision together, so the watches do not request previous values. Those are read singly.
package browse
