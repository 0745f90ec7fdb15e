// Package leaserights decides what a caller may do with leases. The apply loop and the member that
// receives a request use the same rules.
//
// A lease that isolation hides from the caller gets the same answers as a lease that does not exist.
//
// Isolation is a setting of a user. The apply loop checks it for grants, puts and revokes. The receiving member checks
// it for renewals and reads, since the leader does not learn their caller. If that member lacks the lease, it catches
// up first. The keys of a lease are sorted, so the check of their permissions seeks once for each permitted range.
//
// Isolating root only limits its leases, and hides them from other users. A lease without an owner is shared, but
// isolated users cannot list it. The limit counts granted leases, and those that members create for locks: one for a
// session, and one for a lock delay. coordd_client_calls_refused_total{flag="leases"} counts the refusals.
package leaserights

import (
	"github.com/coordd/coordd/api/authpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/lease"
)

// View is the table of leases as one caller sees it. Any goroutine may call its methods.
type View struct {
	Users  *auth.State
	Caller auth.Caller
	Leases *lease.Table
}

// Has reports whether a lease exists and is not hidden.
func (v View) Has(id int64) bool {
	owner, ok := v.Leases.Owner(lease.ID(id))
	return ok && !v.Users.HidesLeases(v.Caller, owner)
}

// MayRead returns nil if the caller is a user who may read all keys of a lease. A hidden lease has none.
func (v View) MayRead(id int64) error { return v.may(id, authpb.Permission_READ) }

// MayWrite is like [View.MayRead] for writes.
func (v View) MayWrite(id int64) error { return v.may(id, authpb.Permission_WRITE) }

func (v View) may(id int64, kind authpb.Permission_Type) error {
	if err := v.Users.Known(v.Caller); err != nil || v.Users.Admin(v.Caller) == nil || !v.Has(id) {
		return err
	}
	permitted := func(key []byte) ([]byte, bool) { return v.Users.PermittedUntil(v.Caller, kind, key) }
	if !v.Leases.KeysWithin(lease.ID(id), permitted) {
		return errs.ErrPermissionDenied
	}
	return nil
}

// ExceedsLimit reports whether the grant of a lease would exceed the caller's limit. Implicit leases
// do not count, since each needs a key, and quotas limit those.
//
// It is false if the lease exists. A client that repeats a grant must learn that the first attempt ran.
func (v View) ExceedsLimit(id int64) bool {
	owner := v.Users.OwnerFor(v.Caller)
	limit := v.Users.MaxLeases(owner)
	if limit == 0 || v.Leases.Usage(owner).Explicit < limit {
		return false
	}
	_, exists := v.Leases.Get(lease.ID(id))
	return !exists
}
