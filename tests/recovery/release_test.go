package recovery

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

// release is a release of etcd whose programs run as processes.
type release struct {
	version string
	flags   []string
}

// eachRelease runs a test for each supported release. The tokens are JWTs, since etcd refuses those after
// each change of users or roles.
func eachRelease(t *testing.T, test func(t *testing.T, r release)) {
	for _, version := range testenv.EtcdVersions() {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			key := filepath.Join(t.TempDir(), "key")
			must.Get(0, os.WriteFile(key, []byte(strings.Repeat("k", 64)), 0o600))(t)
			test(t, release{version, []string{"--bcrypt-cost=4", "--strict-reconfig-check=false", "--auth-token=jwt,sign-method=HS256,ttl=1h,priv-key=" + key}})
		})
	}
}

// member returns a member of etcd that has not been started.
func (r release) member(t *testing.T, name string, flags ...string) *cluster.Member {
	t.Helper()
	m := cluster.NewMember(t, name, r.flags...)
	m.Use(testenv.Etcd(t, r.version, "etcd"), append([]string{"--initial-cluster", name + "=" + m.PeerURL}, flags...)...)
	return m
}

// restore returns a member of etcd with the data of a snapshot, which has not been started.
func (r release) restore(t *testing.T, snapshot string, flags ...string) *cluster.Member {
	t.Helper()
	m := r.member(t, "back")
	args := slices.Concat([]string{"snapshot", "restore", snapshot}, founder(m), flags)
	if out := cluster.RunCommand(t, limit, testenv.Etcd(t, r.version, "etcdutl"), args...); out.Code != 0 {
		t.Fatalf("etcdutl: %+v", out)
	}
	return m
}

// founder returns the flags that create m as the only member of a cluster.
func founder(m *cluster.Member) []string {
	return []string{"--data-dir", m.Dir, "--name", m.Name, "--initial-advertise-peer-urls", m.PeerURL, "--initial-cluster", m.Name + "=" + m.PeerURL}
}

// created starts a member of coordd that the command has created.
func created(t *testing.T, command ...string) *cluster.Member {
	t.Helper()
	m := cluster.NewMember(t, "new")
	run(t, append(command, founder(m)...)...)
	m.Restart(t)
	return m
}

// holdDataFile returns a function that kills etcd, and returns its data file to the present state. All later
// changes are then only in the WAL. No flag does that, since many requests make etcd write the file.
func holdDataFile(t *testing.T, m *cluster.Member) (kill func()) {
	t.Helper()
	m.Stop()
	path := datadir.Dir{Root: m.Dir}.Data()
	data := must.Get(os.ReadFile(path))(t)
	m.Restart(t)
	return func() {
		m.Kill()
		must.Get(0, os.WriteFile(path, data, 0o600))(t)
	}
}

// caller calls a member. Unlike etcd's client, it repeats nothing and keeps outdated tokens.
type caller struct {
	pb.KVClient
	pb.LeaseClient
	pb.AuthClient
	pb.ClusterClient
	pb.MaintenanceClient
}

func dial(t *testing.T, m *cluster.Member) caller {
	t.Helper()
	c := must.Get(grpc.NewClient(strings.TrimPrefix(m.ClientURL, "http://"), grpc.WithTransportCredentials(insecure.NewCredentials())))(t)
	t.Cleanup(func() { _ = c.Close() })
	return caller{pb.NewKVClient(c), pb.NewLeaseClient(c), pb.NewAuthClient(c), pb.NewClusterClient(c), pb.NewMaintenanceClient(c)}
}

// as returns a context with a new token of the user, or ctx if the user cannot log in.
func (c caller) as(ctx context.Context, user, password string) context.Context {
	r, err := c.Authenticate(ctx, &pb.AuthenticateRequest{Name: user, Password: password})
	if err != nil {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, "token", r.Token)
}

// enableAuth adds root and enables authentication.
func enableAuth(t *testing.T, m *cluster.Member) {
	t.Helper()
	c := connect(t, m.ClientURL)
	must.Get(c.UserAdd(t.Context(), "root", "secret"))(t)
	must.Get(c.UserGrantRole(t.Context(), "root", "root"))(t)
	must.Get(c.AuthEnable(t.Context()))(t)
}

// contents is what clients can find out about the data up to a revision.
type contents struct {
	Compacted, Revision int64
	Keys, Events        []string
	Leases              map[clientv3.LeaseID]string
	Users               map[string]string
	Rights              map[string]bool
	Auth                string
}

// passwords are those that users other than root can have.
var passwords = []string{"one", "two"}

// contentsOf reads the contents of a member. The revision 0 stands for the current one.
func contentsOf(t *testing.T, m *cluster.Member, compacted, revision int64) contents {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	c, raw := login(t, connect(t, m.ClientURL), "root", "secret"), dial(t, m)
	all := must.Get(c.Get(ctx, "", clientv3.WithFromKey(), clientv3.WithRev(revision)))(t)
	if revision == 0 {
		revision = all.Header.Revision
	}
	s := contents{Compacted: compacted, Revision: revision, Leases: map[clientv3.LeaseID]string{}, Users: map[string]string{}, Rights: map[string]bool{}}
	for _, kv := range all.Kvs {
		s.Keys = append(s.Keys, kv.String())
	}
	if compacted > 1 {
		if _, err := raw.Range(raw.as(ctx, "root", "secret"), &pb.RangeRequest{Key: []byte("k"), Revision: compacted - 1}); status.Code(err) != codes.OutOfRange {
			t.Errorf("%s has lost the compaction at revision %d", m.Name, compacted)
		}
	}
	seen := max(compacted, 1)
	for events := c.Watch(ctx, "", clientv3.WithFromKey(), clientv3.WithRev(seen+1)); seen < revision; {
		r, open := <-events
		if !open || r.Err() != nil {
			t.Fatalf("the history of %s ends at revision %d of %d: %v", m.Name, seen, revision, r.Err())
		}
		for _, e := range r.Events {
			if seen = e.Kv.ModRevision; seen <= revision {
				s.Events = append(s.Events, fmt.Sprint(e.Type, e.Kv))
			}
		}
	}
	for _, l := range must.Get(c.Leases(ctx))(t).Leases {
		ttl := must.Get(c.TimeToLive(ctx, l.ID, clientv3.WithAttachedKeys()))(t)
		s.Leases[l.ID] = fmt.Sprintf("%d %q", ttl.GrantedTTL, slices.SortedFunc(slices.Values(ttl.Keys), slices.Compare))
	}
	for _, name := range must.Get(c.UserList(ctx))(t).Users {
		password := slices.IndexFunc(passwords, func(p string) bool { return name != "root" && raw.as(ctx, name, p) != ctx })
		s.Users[name] = fmt.Sprint(password, must.Get(c.UserGet(ctx, name))(t).Roles)
	}
	for _, name := range must.Get(c.RoleList(ctx))(t).Roles {
		s.Rights[name] = true
		for _, p := range must.Get(c.RoleGet(ctx, name))(t).Perm {
			for _, right := range []string{"READ", "WRITE"} {
				if strings.Contains(p.PermType.String(), right) {
					s.Rights[fmt.Sprintf("%s %s %q %q", name, right, p.Key, p.RangeEnd)] = true
				}
			}
		}
	}
	auth := must.Get(c.AuthStatus(ctx))(t)
	s.Auth = fmt.Sprint(auth.Enabled, auth.AuthRevision)
	return s
}

// check fails the test unless m has these contents.
func (want contents) check(t *testing.T, m *cluster.Member) {
	t.Helper()
	if diff := cmp.Diff(want, contentsOf(t, m, want.Compacted, want.Revision)); diff != "" {
		t.Errorf("difference between the source (-) and %s (+):\n%s", m.Name, diff)
	}
}
