package lock

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/authpb"
	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/internal/test/testbed"
)

// change changes users or roles as the member itself.
func (m *member) change(r *requestpb.InternalRaftRequest) {
	m.t.Helper()
	if _, err := m.node.ChangeUsers(auth.AsMember(bg(m.t)), r); err != nil {
		m.t.Fatal(err)
	}
}

// enableAuth enables authentication with the users root and u. u may read and write the keys below q/.
func (m *member) enableAuth() {
	m.t.Helper()
	for _, name := range []string{auth.Root, "u"} {
		m.change(&requestpb.InternalRaftRequest{AuthUserAdd: &rpcpb.AuthUserAddRequest{Name: name, HashedPassword: "x"}})
	}
	m.change(&requestpb.InternalRaftRequest{AuthRoleAdd: &rpcpb.AuthRoleAddRequest{Name: "u"}})
	m.change(&requestpb.InternalRaftRequest{AuthRoleGrantPermission: &rpcpb.AuthRoleGrantPermissionRequest{
		Name: "u", Perm: &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte("q/"), RangeEnd: []byte("q0")},
	}})
	for _, name := range []string{auth.Root, "u"} {
		m.change(&requestpb.InternalRaftRequest{AuthUserGrantRole: &rpcpb.AuthUserGrantRoleRequest{User: name, Role: name}})
	}
	m.change(&requestpb.InternalRaftRequest{AuthEnable: &rpcpb.AuthEnableRequest{}})
}

// as returns a context for calls of a user.
func (m *member) as(user string) context.Context {
	return auth.NewContext(bg(m.t), &auth.Caller{User: user, Revision: m.node.Users().Revision})
}

// TestForgedGuard checks that a user cannot make others revoke a lease. Who releases a lock ends the guard
// that the value of the owner key names, and other users can write that value.
func TestForgedGuard(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		victim := m.lease(600)
		m.enableAuth()
		if _, err := m.node.Put(m.as(auth.Root), &rpcpb.PutRequest{Key: []byte("secret"), Lease: victim}); err != nil {
			t.Fatal(err)
		}
		held, err := m.Lock(m.as(auth.Root), Connection{Alive: context.Background()}, &lockpb.LockRequest{Name: []byte("q")})
		if err != nil {
			t.Fatal(err)
		}
		forged := mode{guard: victim}
		if _, err := m.node.Put(m.as("u"), &rpcpb.PutRequest{Key: held.GetKey(), Value: forged.value(), IgnoreLease: true}); err != nil {
			t.Fatal(err)
		}
		if _, err := m.Unlock(m.as(auth.Root), &lockpb.UnlockRequest{Key: held.GetKey()}); err != nil {
			t.Fatal(err)
		}
		resp, err := m.node.Leases().LeaseTimeToLive(m.as(auth.Root), &rpcpb.LeaseTimeToLiveRequest{ID: victim, Keys: true})
		if err != nil || len(resp.GetKeys()) != 1 {
			t.Errorf("the lease of another user: got %v, %v", resp, err)
		}
	})
}

// TestRevokedSession checks that a session ends when its user may not write the key any more, although its
// connection is alive. A session from before authentication was enabled stays.
func TestRevokedSession(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		early := m.mustLock(&lockpb.LockRequest{Name: []byte("early"), Ttl: 2})
		m.enableAuth()
		held, err := m.Lock(m.as("u"), Connection{Alive: context.Background()}, &lockpb.LockRequest{Name: []byte("q"), Ttl: 2})
		if err != nil {
			t.Fatal(err)
		}
		waiting := make(chan error, 1)
		go func() {
			_, err := m.Lock(m.as("u"), Connection{Alive: context.Background()}, &lockpb.LockRequest{Name: []byte("q"), Ttl: 2})
			waiting <- err
		}()
		testbed.Until(t, "a waiter", func() bool {
			kvs, _, err := m.readQueue(byMember, []byte("q"), true)
			return err == nil && len(kvs) == 2
		})
		m.change(&requestpb.InternalRaftRequest{AuthUserChangePassword: &rpcpb.AuthUserChangePasswordRequest{Name: "u", HashedPassword: "y"}})
		m.mu.Lock()
		session := m.sessions[held.GetLease()]
		m.mu.Unlock()
		if _, err := m.leases.LeaseRenew(session.caller, session.id); err != nil {
			t.Errorf("renewal after a change of the password: %v", err)
		}
		m.change(&requestpb.InternalRaftRequest{AuthUserRevokeRole: &rpcpb.AuthUserRevokeRoleRequest{Name: "u", Role: "u"}})
		if err := <-waiting; !errors.Is(err, errs.ErrAuthOldRevision) { // then clients log in and wait again
			t.Errorf("the waiter got %v, want %v", err, errs.ErrAuthOldRevision)
		}
		testbed.Until(t, "the session to end", func() bool {
			m.mu.Lock()
			defer m.mu.Unlock()
			return m.sessions[held.GetLease()] == nil
		})
		if kv, _, err := m.get(byMember, early.GetKey(), true); err != nil || kv == nil {
			t.Errorf("the earlier lock: got %v, %v", kv, err)
		}
	})
}

// A user who may read a queue must not be told that a lock is lost because its lease is hidden.
func TestFollowKeyWithHiddenLease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		m.enableAuth()
		if _, err := m.node.Leases().SetOwner(m.as(auth.Root), &coorddpb.SetOwnerRequest{User: "u", MaxLeases: 1}); err != nil {
			t.Fatal(err)
		}
		held, err := m.Lock(m.as(auth.Root), Connection{Alive: context.Background()}, &lockpb.LockRequest{Name: []byte("q"), Ttl: 4})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(m.as("u"), 9*time.Second)
		defer cancel()
		var last *coorddpb.HoldResponse
		err = m.Hold(ctx, Connection{}, &coorddpb.HoldRequest{Key: held.GetKey()}, func(r *coorddpb.HoldResponse) error {
			if ctx.Err() == nil {
				last = r
			}
			return nil
		})
		if ctx.Err() == nil || last.GetState() != coorddpb.HoldState_HOLD_HELD {
			t.Errorf("the stream has ended with %v, %v", last, err)
		}
	})
}
