// Package wait wakes goroutines that wait for a result or for an index.
//
// This package is not a supported API: programs should use client or embed.
//
// It has two types. Any number of goroutines may use them:
//
//   - [Wait] passes a result to the caller that asked for it. A proposer registers the id of its
//     request and receives from the returned channel. The apply loop triggers the id with the
//     result. The table has 64 shards, chosen by the low bits of the id, so that proposers on
//     different cores seldom need the same mutex. Ids from package idutil increase by one, so
//     consecutive ids use different shards.
//   - [WaitTime] wakes all goroutines that wait for a logical clock, usually the applied index, to
//     reach a deadline. Waiters for the same deadline share a channel. If the deadline has passed
//     already, which is the common case, waiting costs one atomic load and no allocation.
//
// Neither type starts a goroutine, uses a context or needs to be closed. A waiter selects on the
// returned channel and on its own context. If the context ends first, the waiter cancels its
// registration in the Wait.
//
// Each shard has a mutex for its map, and WaitTime has one for its list of deadlines. No mutex is
// held while a value is sent, and no goroutine holds two of them at a time.
package wait
