package watch

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/conformance/target"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	clientv3 "go.etcd.io/etcd/client/v3"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// A watch through any member delivers writes made through any other, in one and the same order.
func TestThroughEachMember(t *testing.T) {
	c := target.Three(t)
	var streams []*target.Stream
	var rs []*target.Raw
	for _, m := range c.Members {
		r := m.Raw(t)
		rs, streams = append(rs, r), append(streams, s2(r))
	}
	for i := range 60 {
		r := rs[i%3]
		switch i % 4 {
		case 3:
			r.Del(fmt.Sprint("k", (i-1)%5), "")
		default:
			r.Set(fmt.Sprint("k", i%5), fmt.Sprint(i))
		}
	}
	rev := rs[0].Set("end", "")
	var first string
	for i, s := range streams {
		got := texts(s.Events(0, int(rev)-1))
		if i == 0 {
			first = got
		}
		if got != first {
			t.Errorf("%s delivers %s\nbut %s delivers %s", c.Members[i].Name, got, c.Members[0].Name, first)
		}
	}
}

// A watch on a member that stays goes on without a gap when the leader changes, by transfer and by
// death.
func TestAcrossLeaderChange(t *testing.T) {
	c := target.Three(t)
	f := c.Follower()
	s := s2(f.Raw(t))
	next := int64(2)
	write := func(m *target.Member) {
		t.Helper()
		r := m.Raw(t)
		for range 10 {
			r.Set("k", "")
		}
		for _, e := range s.Events(0, 10) {
			if e.Kv.ModRevision != next {
				t.Fatalf("revision %d, want %d", e.Kv.ModRevision, next)
			}
			next++
		}
	}
	write(c.Members[0])
	for _, m := range c.Members {
		c.Move(t, m)
		write(f)
	}
	for _, m := range c.Members {
		if m != f {
			c.Move(t, m)
			m.Kill()
			break
		}
	}
	c.WaitReady()
	write(f)
	if err := s.Err(); err != nil {
		t.Errorf("the stream ended: %v", err)
	}
}

// A client's watch over several endpoints goes on, without gap or repeat, when its member dies and
// comes back.
func TestClientResumes(t *testing.T) {
	c := target.Three(t)
	ctx := target.Ctx(t, 30*time.Second)
	w := c.Client().Watch(ctx, "k", clientv3.WithPrefix(), clientv3.WithRev(2))
	next := int64(2)
	read := func(upTo int64) {
		t.Helper()
		for next <= upTo {
			select {
			case m := <-w:
				if m.Err() != nil {
					t.Fatal(m.Err())
				}
				for _, e := range m.Events {
					if e.Kv.ModRevision != next {
						t.Fatalf("revision %d, want %d", e.Kv.ModRevision, next)
					}
					next++
				}
			case <-ctx.Done():
				t.Fatalf("still waiting for revision %d", next)
			}
		}
	}
	for _, m := range c.Members {
		var r *target.Raw
		for _, o := range c.Members {
			if o != m {
				r = o.Raw(t)
			}
		}
		read(r.Set("k1", ""))
		m.Kill()
		target.Until(t, 10*time.Second, "writes go on", func() bool {
			p, err := r.Put(target.Ctx(t, 2*time.Second), &pb.PutRequest{Key: []byte("k2")})
			return err == nil && p.Header.Revision > 0
		})
		m.Start()
		m.WaitReady()
		read(r.Rev())
	}
}

// After a crash of the only member a watch resumes from where it was, with what was written before
// and after.
func TestResumeAfterRestart(t *testing.T) {
	t.Parallel()
	m := target.Single(t)
	r := m.Raw(t)
	for i := range 5 {
		r.Set("k", fmt.Sprint(i))
	}
	r.Del("k", "")
	m.Reboot()
	r = m.Raw(t)
	s := r.Stream()
	s.Create(&pb.WatchCreateRequest{Key: k, StartRevision: 4, PrevKv: true})
	r.Set("k", "new")
	evs := s.Events(0, 5)
	if got := texts(evs); got != "PUT k=2@4, PUT k=3@5, PUT k=4@6, DELETE k@7, PUT k=new@8" {
		t.Errorf("%s", got)
	}
	if p := evs[3].PrevKv; p == nil || string(p.Value) != "4" || p.Version != 5 {
		t.Errorf("pair before the delete: %v", p)
	}
}

// A stream that requires a leader is ended with "no leader" when there is none, and refused then;
// another stays.
func TestRequireLeader(t *testing.T) {
	t.Parallel()
	c := target.Three(t, "--heartbeat-interval", "50", "--election-timeout", "500")
	r := c.Members[0].Raw(t)
	with, without := r.Stream("hasleader", "true"), r.Stream()
	with.Create(&pb.WatchCreateRequest{Key: k})
	without.Create(&pb.WatchCreateRequest{Key: k})
	r.Set("k", "")
	with.Events(0, 1)
	without.Events(0, 1)
	c.Members[1].Kill()
	c.Members[2].Kill()
	target.WantErr(t, with.End(12*time.Second), rpctypes.ErrGRPCNoLeader)
	if without.Err() != nil {
		t.Errorf("the stream that requires no leader ended too: %v", without.Err())
	}
	ctx := metadata.AppendToOutgoingContext(target.Ctx(t, 5*time.Second), "hasleader", "true")
	w, err := r.Watch(ctx)
	if err == nil {
		_, err = w.Recv()
	}
	target.WantErr(t, err, rpctypes.ErrGRPCNoLeader)
	// Unary calls that require a leader are refused as well.
	_, err = r.Range(ctx, &pb.RangeRequest{Key: k, Serializable: true})
	target.WantErr(t, err, rpctypes.ErrGRPCNoLeader)
	c.Members[1].Start()
	c.WaitReady()
	r.Set("k", "back")
	without.Events(0, 1)
}

// A watch on a member that was paused while the others wrote delivers what it missed, in order.
func TestPausedMember(t *testing.T) {
	t.Parallel()
	c := target.Three(t)
	f := c.Follower()
	s := s2(f.Raw(t))
	r := c.Leader().Raw(t)
	pause(f)
	last := int64(0)
	for range 50 {
		last = r.Set("k", "")
	}
	resume(f)
	for i, e := range s.Events(0, 50) {
		if e.Kv.ModRevision != int64(i+2) {
			t.Fatalf("event %d at revision %d", i, e.Kv.ModRevision)
		}
	}
	if last != 51 {
		t.Errorf("last revision %d", last)
	}
}

// login turns authentication on with root and one more user, and returns a client of root.
func login(t *testing.T, c *target.Cluster, user string, grants func(cli *clientv3.Client)) *clientv3.Client {
	t.Helper()
	cli := c.Members[0].Client()
	ctx := target.Ctx(t, 10*time.Second)
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, u := range []string{"root", user} {
		must(cli.UserAdd(ctx, u, "pw"))
		must(cli.RoleAdd(ctx, u))
		must(cli.UserGrantRole(ctx, u, u))
	}
	grants(cli)
	must(cli.AuthEnable(ctx))
	return c.Members[0].Client(target.User("root", "pw"))
}

// A user who may read one key cannot watch from that key on (GHSA-xg4h-6gfc-h4m8).
func TestFromKeyNeedsPermission(t *testing.T) {
	t.Parallel()
	c := target.One(t, "--bcrypt-cost", "4")
	root := login(t, c, "u", func(cli *clientv3.Client) {
		if _, err := cli.RoleGrantPermission(context.Background(), "u", "b", "", clientv3.PermissionType(clientv3.PermRead)); err != nil {
			t.Fatal(err)
		}
	})
	r := c.Members[0].Raw(t)
	token, err := pb.NewAuthClient(c.Members[0].Conn()).Authenticate(r.Ctx(), &pb.AuthenticateRequest{Name: "u", Password: "pw"})
	if err != nil {
		t.Fatal(err)
	}
	s := r.Stream("token", token.Token)
	const reason = "rpc error: code = PermissionDenied desc = etcdserver: permission denied"
	for _, end := range []string{"\x00", "c", "b\x00\x00"} {
		if m := s.Create(&pb.WatchCreateRequest{Key: []byte("b"), RangeEnd: []byte(end)}); !m.Canceled || m.WatchId != -1 || m.CancelReason != reason {
			t.Errorf("watch of [b,%q): %v", end, m)
		}
	}
	id := s.Create(&pb.WatchCreateRequest{Key: []byte("b")}).WatchId
	for _, k := range []string{"c", "b", "d"} {
		if _, err := root.Put(r.Ctx(), k, ""); err != nil {
			t.Fatal(err)
		}
	}
	if e := s.Events(id, 1)[0]; string(e.Kv.Key) != "b" {
		t.Errorf("got %v", e)
	}
	if m := s.Maybe(200 * time.Millisecond); m != nil {
		t.Errorf("one more answer %v", m)
	}
}

// A watch made after the token expired is refused as unauthenticated, not as forbidden, and earlier
// ones go on.
func TestExpiredToken(t *testing.T) {
	t.Parallel()
	c := target.One(t, "--bcrypt-cost", "4", "--auth-token-ttl", "3")
	root := login(t, c, "u", func(cli *clientv3.Client) {
		if _, err := cli.RoleGrantPermission(context.Background(), "u", "k", "", clientv3.PermissionType(clientv3.PermRead)); err != nil {
			t.Fatal(err)
		}
	})
	r := c.Members[0].Raw(t)
	cli := c.Members[0].Client(target.User("u", "pw"))
	if _, err := cli.Get(r.Ctx(), "k"); err != nil {
		t.Fatal(err)
	}
	token, err := pb.NewAuthClient(c.Members[0].Conn()).Authenticate(r.Ctx(), &pb.AuthenticateRequest{Name: "u", Password: "pw"})
	if err != nil {
		t.Fatal(err)
	}
	s := r.Stream("token", token.Token)
	s.Create(&pb.WatchCreateRequest{Key: k})
	time.Sleep(4500 * time.Millisecond) // nothing else shows that a token has expired without renewing it
	m := s.Create(&pb.WatchCreateRequest{Key: k})
	if !m.Canceled || m.WatchId != -1 || m.CancelReason != "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token" {
		t.Errorf("watch with an expired token: %v", m)
	}
	if _, err := root.Put(r.Ctx(), "k", ""); err != nil {
		t.Fatal(err)
	}
	s.Events(0, 1)
	ctx := metadata.AppendToOutgoingContext(r.Ctx(), "token", token.Token)
	if _, err := r.Range(ctx, &pb.RangeRequest{Key: k}); status.Code(err) != codes.Unauthenticated {
		t.Errorf("read with an expired token: %v", err)
	}
	// A client with a password logs in again by itself.
	if x := <-cli.Watch(r.Ctx(), "k", clientv3.WithCreatedNotify()); x.Err() != nil || !x.Created {
		t.Errorf("client's watch after its token expired: %v", x.Err())
	}
}
