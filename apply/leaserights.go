package apply

// This file decides what a caller may do with leases. The apply loop and the member that
// receives a request use the same rules.
//
// A lease that isolation hides from the caller gets the same answers as a lease that does not exist.
//
// Isolation is a setting of a user. The apply loop checks it for grants, puts and revokes. The receiving member checks
// it for renewals and reads, since the leader does not learn their caller. If that member lacks the lease, it catches
// up first. The keys of a lease are sorted, so the check of their permissions seeks once for each permitted range.
//
// The keys of a lease decide who else may use it, as in etcd. A lease without keys is protected by its owner instead:
// see [LeaseRights.MayRevoke] and [LeaseRights.MayAttach]. Only the receiving member checks these two rules, so that an
// entry has the same effect in every release. Others may renew such a lease, because that takes nothing from the owner.
//
// Isolating root only limits its leases, and hides them from other users. A lease without an owner is shared, but
// isolated users cannot list it. The limit counts granted leases, and those that members create for locks: one for a
// session, and one for a lock delay. coordd_client_calls_refused_total{flag="leases"} counts the refusals.
//
// Leases that were granted before authentication or format level 5 was on have no owner. Deleting a user makes its
// leases shared. A new user of the same name owns them, but is not isolated.

import (
	"math"

	"github.com/coordd/coordd/api/authpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/lease"
)

// LeaseRights is the table of leases as one caller sees it. Any goroutine may call its methods.
type LeaseRights struct {
	Users  *auth.State
	Caller auth.Caller
	Leases *lease.Table
}

// Has reports whether a lease exists and is not hidden.
func (v LeaseRights) Has(id int64) bool {
	owner, ok := v.Leases.Owner(lease.ID(id))
	return ok && !v.Users.HidesLeases(v.Caller, owner)
}

// Lacks reports whether the caller is not root, and a lease is missing or hidden. The caller's rights to such a lease
// are known only after the member has caught up.
func (v LeaseRights) Lacks(id int64) bool { return v.Users.Admin(v.Caller) != nil && !v.Has(id) }

// MayRead returns nil if the caller is a user who may read all keys of a lease. A hidden lease has none.
func (v LeaseRights) MayRead(id int64) error { return v.may(id, authpb.Permission_READ) }

// MayWrite is like [LeaseRights.MayRead] for writes.
func (v LeaseRights) MayWrite(id int64) error { return v.may(id, authpb.Permission_WRITE) }

func (v LeaseRights) may(id int64, kind authpb.Permission_Type) error {
	if err := v.Users.Known(v.Caller); err != nil || v.Users.Admin(v.Caller) == nil || !v.Has(id) {
		return err
	}
	permitted := func(key []byte) ([]byte, bool) { return v.Users.PermittedUntil(v.Caller, kind, key) }
	if !v.Leases.KeysWithin(lease.ID(id), permitted) {
		return errs.ErrPermissionDenied
	}
	return nil
}

// MayRevoke returns an error if a lease belongs to another user, unless it has keys and the caller may write them all.
func (v LeaseRights) MayRevoke(id int64) error {
	if _, reserved := v.reservedFor(id); reserved {
		return errs.ErrPermissionDenied
	}
	return nil
}

// MayAttach returns an error if the first key of another user's lease would be one that this owner may not write. With
// such a key, the caller could revoke the lease, and the owner could no longer use it.
func (v LeaseRights) MayAttach(id int64, key []byte) error {
	if owner, reserved := v.reservedFor(id); reserved {
		return v.Users.Write(auth.Caller{User: owner, Revision: math.MaxUint64}, key, nil)
	}
	return nil
}

// reservedFor returns the owner of a lease, and reports whether that is another user, with whom the caller shares no
// keys of the lease. Nothing is reserved against root, or for a user that was deleted.
func (v LeaseRights) reservedFor(id int64) (owner string, reserved bool) {
	if v.Users.Admin(v.Caller) == nil || !v.Has(id) {
		return "", false
	}
	owner, _ = v.Leases.Owner(lease.ID(id))
	if owner == v.Caller.User || v.Users.User(owner) == nil {
		return owner, false
	}
	// One pass answers both questions, because the owner may attach and delete keys meanwhile.
	hasKeys := false
	writable := v.Leases.KeysWithin(lease.ID(id), func(key []byte) ([]byte, bool) {
		hasKeys = true
		return v.Users.PermittedUntil(v.Caller, authpb.Permission_WRITE, key)
	})
	return owner, !hasKeys || !writable
}

// ExceedsLimit reports whether the grant of a lease would exceed the caller's limit. Implicit leases
// do not count, since each needs a key, and quotas limit those.
//
// It is false if the lease exists. A client that repeats a grant must learn that the first attempt ran.
func (v LeaseRights) ExceedsLimit(id int64) bool {
	owner := v.Users.OwnerFor(v.Caller)
	limit := v.Users.MaxLeases(owner)
	if limit == 0 || v.Leases.Usage(owner).Explicit < limit {
		return false
	}
	_, exists := v.Leases.Get(lease.ID(id))
	return !exists
}
