// Package cache keeps a copy of all keys below a prefix in memory and answers reads and watches
// from it.
//
//	k := cache.New(c, "config/")
//	defer k.Close()
//	r, err := k.Get(ctx, "config/color")
//
// Use it in programs in which many parts read or watch the same keys. However many there are, the
// cluster serves one read and one watch. Package typed builds on it, for values of Go types.
//
// # Types
//
// A [Cache] holds the current pairs below its prefix in a B-tree, and a history: the events of the
// latest revisions, as many revisions as [History] sets. A [Watcher] is a position in the history.
// It has no buffer and no goroutine, so an idle watcher costs nothing and a slow watcher delays
// nobody.
//
// # What reads promise
//
// Get is linearizable: it asks the cluster for its current revision, without reading keys, and
// waits until the cache has reached that revision. Present does not ask the cluster. It returns the
// pairs at the revision that it reports, which may be an old one. That revision never decreases.
//
// # Watches
//
// A watcher receives each event once, and all events of one revision together. Next returns a
// [client.CompactedError] to a watcher that starts before the history, or that has fallen behind
// it. Read again, and watch from the revision after that read. All watchers that are not up to date
// get this error when the server has compacted events that the cache itself had not received.
//
// # Goroutines and locks
//
// Each cache has one goroutine, from New to Close, which follows the cluster. After each response
// it publishes a copy-on-write clone of the B-tree, which is never changed, so reads hold no lock
// while they iterate. Cache.mu guards the published state and the history. Pairs and events are
// shared: callers must not change them.
package cache
