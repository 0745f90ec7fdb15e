package revert

import (
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/protocol"
)

// skipReason returns the reason why r leaves a key that has the versions old and now, or "" if it
// does not. A missing version is nil.
func (r Request) skipReason(old, now *kvpb.KeyValue) Action {
	switch {
	case r.OnlyMissing && now != nil:
		return Kept
	case !r.IncludeLocks && (r.isClaim(old) || r.isClaim(now)):
		return Lock
	}
	return ""
}

// isLeased reports whether a key may belong to the owner of a lease. In a revert, a permanent value that a TTL has
// replaced does not: its expiry is the mistake to undo. A key that was deleted and created again may be a lock, though.
// A dump does not show that the key was ever permanent.
func (r Request) isLeased(old, now *kvpb.KeyValue) bool {
	if old == nil || r.Given != nil {
		return now.GetLease() != 0
	}
	return old.Lease != 0 || now.GetLease() != 0 && now.CreateRevision != old.CreateRevision
}

// isClaim reports whether kv may give the owner of its lease an exclusive right. For a dump, the user has chosen to
// change keys with a lease, and only those that are certain to be claims are left.
func (r Request) isClaim(kv *kvpb.KeyValue) bool {
	if r.Given != nil {
		return IsOwnerKey(kv)
	}
	// In a namespace, the slash of an owner key may be a part of the hidden prefix.
	return protocol.MayBeClaim(append([]byte("/"), kv.GetKey()...), kv.GetValue(), kv.GetLease())
}

// IsOwnerKey reports whether kv has the form of a key in the queue of a lock or an election. Guards have this form,
// too.
func IsOwnerKey(kv *kvpb.KeyValue) bool { return protocol.IsOwnerKey(kv.GetKey(), kv.GetLease()) }
