// Package mirror copies keys to another cluster, or to another prefix, and keeps the copy up to
// date.
//
//	m := mirror.New(from, to, mirror.Keys("config/"), mirror.Into("copy/config/"), mirror.Progress("mirror/config"))
//	err := m.Run(ctx) // until ctx ends
//
// # What is copied
//
// A mirror copies keys and values. In the copy, the prefix of [Into] replaces that of [Keys]. Revisions and leases
// are not copied: a key with a lease is deleted from the copy after it was deleted from the source. A mirror skips
// the keys of locks and elections on both sides. Such a key ends with a slash and the id of its lease.
//
// If the first comparison finds keys below the prefix of Into that the source lacks, Run changes nothing and returns
// [ErrExtraKeys]. [KeepExtra] keeps such keys, and [DeleteExtra] deletes them. Without [Progress], each new Mirror
// starts with a first comparison.
//
// # How it works
//
// A mirror first compares, and then follows. To compare, it reads both sides in the order of keys,
// the source at one revision, and writes only the differences. Then it follows the source from that
// revision with a watch. If the source has compacted events that the mirror needs, the mirror
// compares again, and deletes the keys that the source lacks.
//
// The mirror stores a progress record in the cluster of the copy. Each transaction replaces the
// record, and requires that the record has not changed since the last transaction. So a transaction
// whose response was lost cannot be applied after a newer one. If two mirrors use one record, the
// older one ends with [ErrSuperseded].
//
// With [Progress], the record stays, with the revision of the source up to which the copy is
// complete. The next Run follows from there without comparing, unless the source has compacted the
// events after that revision. In that case, the mirror compares again. With [KeepExtra], a
// comparison deletes nothing, so the copy keeps keys that were deleted from the source meanwhile.
// [OnMissed] reports this.
//
// Without Progress, Run deletes the record at its end. The key of such a record starts with
// "\x00mirror/". If the user may not write there, as a tenant may not, the prefix of the copy comes
// before that. Mirrors neither copy nor delete these keys, nor their own record of Progress.
//
// With [WithoutRecord], the copy's cluster gets this record only after a transaction without a
// response. Until then, nothing recognizes transactions that arrive late from a mirror that has
// ended, nor two mirrors at the same time. Either may return a key to an older value.
//
// # If the source is replaced
//
// The record names the cluster id, the origin and the namespace of the source, and a landmark: the newest
// change that the mirror has read. A mirror checks them at its start, before it writes what it has read,
// and every five seconds. If the source was restored or replaced, lacks the landmark, or has gone back to an earlier
// revision, Run ends with [ErrSourceReplaced] and leaves the copy as it is. So does each later Run, until the
// old source is back or the record is deleted. Without Progress, a new Mirror knows no earlier source.
//
// etcd and its proxy have no origin, so there a restore that keeps the cluster id can look like a compaction.
//
// Records up to release 0.7.0 have neither an origin nor a landmark. A Run then reads both sides, warns if
// the copy does not match the source at the revision of the record, and follows from there.
//
// A mirror does not notice old data directories that still have the landmark, if the source passes its former
// revision between two checks. The copy then lacks the new changes up to that revision.
//
// # If the destination changes
//
// If the namespace of the destination changes, Run ends with [ErrDestinationChanged]. So does each later Run,
// until the namespace is back. With WithoutRecord, one transaction can still reach the new namespace, if the
// proxy restarts right after a check.
//
// If the destination is restored or replaced, [OnWarning] reports that, but the mirror does not copy the lost
// changes again. If the record has lost a change, too, the next transaction ends Run with [ErrSuperseded]. A new
// Mirror completes the copy. With etcd and its proxy, there is no warning.
//
// A new Mirror knows no earlier namespace. If it has Progress or a namespace, and finds no record, it warns
// before DeleteExtra deletes keys.
//
// # Atomicity
//
// All changes of one revision are written in one transaction if there are fewer than [MaxOps], and
// if the cluster accepts the size. Several small revisions may share a transaction. During a
// comparison, and within a larger revision, the copy is a mixture of two revisions. No key returns
// to an older value.
//
// A transaction is some 100 bytes longer than the put that it copies. If a value does not fit into
// a request for that reason, Run ends with an error that names the key. Raise the request limit of
// the copy's cluster then.
//
// # Goroutines
//
// Run uses the goroutine of its caller. Any goroutine may call Stats.
package mirror
