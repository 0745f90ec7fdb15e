// Package history reads the versions of a key or a prefix through the client API. It needs only the
// permission to read these keys.
//
// # Terms
//
// An event is a put or a deletion of one key. The compacted revision is the oldest one that the
// cluster can read, and it has all events from there on. A survivor is a version that was written
// before the compacted revision and was still current there. It has no event any more.
//
// # Reading the newest events
//
// A watch only runs forward, and has no end. [Keys.List] therefore looks for the start of the newest
// events in growing windows, and keeps only their positions. [Listing.Each] then watches from that
// start. A [Follower] ends a watch at a revision: by an event at or after it, or by a progress
// notification, which it requests.
//
// # Invariants
//
//   - Nothing here writes.
//   - Each wait for the cluster has a time limit. The whole read has none.
//   - The memory for values does not depend on the length of the history. The client holds the events
//     of one revision together, so the watches do not request previous values. Those are read singly.
package history
