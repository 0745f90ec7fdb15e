package access

import (
	"context"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc/metadata"

	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/auth"
	"github.com/coordd/coordd/mvcc/backend"
)

// cluster is a log that its members apply. A member applies it only when it proposes a request or
// waits, so all others are behind.
type cluster struct {
	t   testing.TB
	o   Options
	mu  sync.Mutex
	log []*raftpb.Entry
}

// testMember implements Member with a real state machine.
type testMember struct {
	*Access
	c       *cluster
	machine *apply.Machine
	results []apply.Result // of all applied entries; guarded by cluster.mu
	applied atomic.Uint64
	waits   atomic.Int64 // calls of LinearizableWait
	// before is called by Propose before the entry gets its place in the log.
	before func()
}

func newCluster(t testing.TB, o Options) *cluster {
	if o.Tokens == "" {
		o.Tokens = "simple"
	}
	if o.BcryptCost == 0 {
		o.BcryptCost = 4
	}
	return &cluster{t: t, o: o}
}

// start starts a member. It applies again what is in the log, like a member that was restarted.
func (c *cluster) start() *testMember {
	c.t.Helper()
	m := &testMember{c: c}
	var err error
	if m.machine, err = apply.Open(filepath.Join(c.t.TempDir(), "db"), apply.Options{Backend: backend.Options{NoSync: true}}); err != nil {
		c.t.Fatal(err)
	}
	o := c.o
	o.Member, o.Replayed = m, uint64(len(c.log))
	if m.Access, err = New(o); err != nil {
		c.t.Fatal(err)
	}
	m.catchUp()
	return m
}

func (m *testMember) stop() {
	if err := m.machine.Close(); err != nil {
		m.c.t.Error(err)
	}
}

// catchUp applies all entries of the log.
func (m *testMember) catchUp() {
	m.c.mu.Lock()
	defer m.c.mu.Unlock()
	m.catchUpLocked()
}

func (m *testMember) catchUpLocked() {
	for _, e := range m.c.log[m.applied.Load():] {
		before := m.machine.Auth.Published()
		_, res := m.machine.Apply(e, nil)
		m.results = append(m.results, res)
		if res.Login != nil {
			m.LoggedIn(res.Login)
		}
		m.machine.Publish()
		if st := m.machine.Auth.Published(); st != before {
			m.UsersChanged(st)
		}
		m.applied.Store(e.GetIndex())
	}
}

func (m *testMember) Origin() uint64 { return 0 }

func (m *testMember) Users() *auth.State { return m.machine.Auth.Published() }

func (m *testMember) Applied() uint64 { return m.applied.Load() }

func (m *testMember) LinearizableWait(ctx context.Context) error {
	m.waits.Add(1)
	m.catchUp()
	return ctx.Err()
}

func (m *testMember) Propose(ctx context.Context, r *requestpb.InternalRaftRequest) (any, error) {
	if m.before != nil {
		before := m.before
		m.before = nil
		before()
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	caller := auth.FromContext(ctx)
	r.Header = &requestpb.RequestHeader{Username: caller.User, AuthRevision: caller.Revision, ByMember: caller.Member}
	data, err := r.MarshalVT()
	if err != nil {
		return nil, err
	}
	m.c.mu.Lock()
	defer m.c.mu.Unlock()
	m.c.log = append(m.c.log, &raftpb.Entry{Index: new(uint64(len(m.c.log)) + 1), Term: new(uint64(1)), Data: data})
	m.catchUpLocked()
	res := m.results[len(m.results)-1]
	return res.Response, res.Err
}

// change proposes a request of the member itself.
func (m *testMember) change(r *requestpb.InternalRaftRequest) {
	m.c.t.Helper()
	if _, err := m.Propose(auth.AsMember(m.c.t.Context()), r); err != nil {
		m.c.t.Fatal(err)
	}
}

func (m *testMember) addUser(name, password string) {
	m.c.t.Helper()
	m.change(&requestpb.InternalRaftRequest{AuthUserAdd: &rpcpb.AuthUserAddRequest{Name: name, HashedPassword: m.mustHash(password)}})
}

func (m *testMember) setPassword(name, password string) {
	m.c.t.Helper()
	m.change(&requestpb.InternalRaftRequest{AuthUserChangePassword: &rpcpb.AuthUserChangePasswordRequest{Name: name, HashedPassword: m.mustHash(password)}})
}

func (m *testMember) mustHash(password string) string {
	m.c.t.Helper()
	hash, err := m.Hash(m.c.t.Context(), password)
	if err != nil {
		m.c.t.Fatal(err)
	}
	return hash
}

// enable adds root, and enables authentication.
func (m *testMember) enable() {
	m.c.t.Helper()
	if m.Users().User(auth.Root) == nil {
		m.addUser(auth.Root, "rootpw")
		m.change(&requestpb.InternalRaftRequest{AuthUserGrantRole: &rpcpb.AuthUserGrantRoleRequest{User: auth.Root, Role: auth.Root}})
	}
	m.change(&requestpb.InternalRaftRequest{AuthEnable: &rpcpb.AuthEnableRequest{}})
}

func (m *testMember) disable() {
	m.c.t.Helper()
	m.change(&requestpb.InternalRaftRequest{AuthDisable: &rpcpb.AuthDisableRequest{}})
}

func (m *testMember) login(name, password string) string {
	m.c.t.Helper()
	token, err := m.Login(m.c.t.Context(), name, password)
	if err != nil {
		m.c.t.Fatalf("login of %s: %v", name, err)
	}
	return token
}

// user returns the user of a token, and the error for it.
func (m *testMember) user(token string) (string, error) {
	c, err := m.Caller(metadata.NewIncomingContext(context.Background(), metadata.Pairs("token", token)))
	if err != nil {
		return "", err
	}
	return c.User, nil
}

// started returns a member of a new cluster with the user "u" and enabled authentication.
func started(t testing.TB, o Options) *testMember {
	t.Helper()
	m := newCluster(t, o).start()
	t.Cleanup(m.stop)
	m.addUser("u", "pw")
	m.enable()
	return m
}
