package server

import (
	"context"

	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/server/internal/request/applyloop"
)

// rights decides on this member whether callers may do something. The caller is that of the context,
// see package auth. Any goroutine may call its methods.
type rights struct {
	data   *applyloop.State
	leader func() uint64
	wait   func(ctx context.Context) error // see readindex.Indexer.Wait
}

// Users returns the published users and roles.
func (r *rights) Users() *auth.State { return r.data.Users() }

// Allow returns nil if check does for the published users and the caller of ctx. This member may not
// have applied the latest changes of users. So before Allow returns an error, it calls check again
// after a linearizable wait.
func (r *rights) Allow(ctx context.Context, check func(st *auth.State, c auth.Caller) error) error {
	st := r.Users()
	if !st.Enabled {
		return nil
	}
	c := auth.FromContext(ctx)
	err := check(st, c)
	if err == nil || r.leader() == 0 || r.wait(ctx) != nil {
		return err
	}
	return check(r.Users(), c)
}

// MayRead returns nil if the caller may read all keys of a range of the API.
func (r *rights) MayRead(ctx context.Context, key, end []byte) error {
	return r.Allow(ctx, func(st *auth.State, c auth.Caller) error { return st.Read(c, key, end) })
}

// mayPropose returns nil if the caller has the permission for all of req. The permission is checked
// again when req is applied. But a request that is refused before costs no entry, and nothing that it
// names is read.
func (r *rights) mayPropose(ctx context.Context, req *requestpb.InternalRaftRequest) error {
	return r.Allow(ctx, func(st *auth.State, c auth.Caller) error {
		return apply.Check(st, c, r.data.Leases(), req)
	})
}

// read calls f, which reads data that check protects. check is called before, so that nothing is read
// without permission. It is called again after f, because the data can be newer than a change of the
// caller's rights.
func (r *rights) read(ctx context.Context, check func(st *auth.State, c auth.Caller) error, f func() error) error {
	before := r.Users() // Allow uses these or newer ones
	if err := r.Allow(ctx, check); err != nil {
		return err
	}
	err := f() // an error may depend on the data, too
	if now := r.Users(); now != before && now.Enabled {
		if denied := check(now, auth.FromContext(ctx)); denied != nil {
			return denied
		}
	}
	return err
}

// mayWatch is the function MayWatch of the watch hub. The text of its error is that of the gRPC
// status, as clients expect it.
func (r *rights) mayWatch(c *auth.Caller, key, end []byte) error {
	return grpcerr.ToStatus(r.Users().Read(*c, key, end))
}
