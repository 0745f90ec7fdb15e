// Package cluster tests membership, leadership and failures.
package cluster

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/conformance/target"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
)

func TestMain(m *testing.M) { target.Main(m) }

const (
	notStarted    = "etcdserver: re-configuration failed due to not enough started members"
	unhealthy     = "etcdserver: unhealthy cluster"
	notFound      = "etcdserver: member not found"
	notForLearner = "etcdserver: rpc not supported for learner"
	notInSync     = "etcdserver: can only promote a learner member which is in sync with leader"
)

func ctx(t testing.TB) context.Context { return target.Ctx(t, 10*time.Second) }

func put(a target.API, key, value string) error {
	c, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	_, err := a.Put(c, &pb.PutRequest{Key: []byte(key), Value: []byte(value)})
	return err
}

func mustPut(t testing.TB, a target.API, key, value string) {
	t.Helper()
	target.Must(t, put(a, key, value))
}

// fill writes n keys.
func fill(t testing.TB, a target.API, prefix string, n int) {
	t.Helper()
	for i := range n {
		mustPut(t, a, fmt.Sprintf("%s%04d", prefix, i), "value")
	}
}

func value(t testing.TB, a target.API, key string) string {
	t.Helper()
	r, err := a.Range(ctx(t), &pb.RangeRequest{Key: []byte(key)})
	target.Must(t, err)
	if len(r.Kvs) == 0 {
		return ""
	}
	return string(r.Kvs[0].Value)
}

func id(t testing.TB, m *target.Member) uint64 {
	t.Helper()
	s, err := m.API().Status(ctx(t), &pb.StatusRequest{})
	target.Must(t, err)
	return s.Header.MemberId
}

func leads(t testing.TB, m *target.Member) bool {
	t.Helper()
	s, err := m.API().Status(ctx(t), &pb.StatusRequest{})
	target.Must(t, err)
	return s.Leader == s.Header.MemberId
}

func members(t testing.TB, a target.API) []*pb.Member {
	t.Helper()
	r, err := a.MemberList(ctx(t), &pb.MemberListRequest{Linearizable: true})
	target.Must(t, err)
	return r.Members
}

// retry repeats a call which the strict checks refuse until the members have been connected for
// some seconds.
func retry(t testing.TB, what string, f func() error) {
	t.Helper()
	target.Eventually(t, 20*time.Second, what, f)
}

// add announces a member and returns its ID.
func add(t testing.TB, a target.API, m *target.Member, learner bool) uint64 {
	t.Helper()
	var r *pb.MemberAddResponse
	retry(t, "member add", func() (err error) {
		r, err = a.MemberAdd(target.Ctx(t, 5*time.Second), &pb.MemberAddRequest{PeerURLs: []string{m.PeerURL}, IsLearner: learner})
		return err
	})
	return r.Member.ID
}

// The list names each member with its URLs, sorted by ID, the same on every member and under one
// cluster ID.
func TestMemberList(t *testing.T) {
	c := target.Three(t)
	var cluster uint64
	for _, m := range c.Members {
		r, err := m.API().MemberList(ctx(t), &pb.MemberListRequest{Linearizable: true})
		target.Must(t, err)
		if cluster == 0 {
			cluster = r.Header.ClusterId
		}
		if r.Header.ClusterId != cluster || cluster == 0 || r.Header.MemberId != id(t, m) || r.Header.RaftTerm == 0 {
			t.Errorf("%s: header %v", m.Name, r.Header)
		}
		if len(r.Members) != 3 || !slices.IsSortedFunc(r.Members, func(x, y *pb.Member) int {
			if x.ID < y.ID {
				return -1
			}
			return 1
		}) {
			t.Errorf("%s: %v", m.Name, r.Members)
		}
		for _, x := range r.Members {
			i := slices.IndexFunc(c.Members, func(m *target.Member) bool { return m.Name == x.Name })
			if i < 0 || !slices.Equal(x.PeerURLs, []string{c.Members[i].PeerURL}) || !slices.Equal(x.ClientURLs, []string{c.Members[i].ClientURL}) || x.IsLearner {
				t.Errorf("%s lists %v", m.Name, x)
			}
		}
	}
}

// The official client finds all members by itself from one endpoint.
func TestClientSyncsEndpoints(t *testing.T) {
	c := target.Three(t)
	cli := c.Members[0].Client()
	target.Must(t, cli.Sync(ctx(t)))
	got, want := cli.Endpoints(), c.Endpoints()
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

// Wrong membership requests have different codes and texts.
func TestMemberErrors(t *testing.T) {
	c := target.One(t)
	m := c.Members[0]
	a := m.API()
	addTo := func(learner bool, urls ...string) error {
		_, err := a.MemberAdd(ctx(t), &pb.MemberAddRequest{PeerURLs: urls, IsLearner: learner})
		return err
	}
	for _, bad := range [][]string{nil, {""}, {"nonsense"}, {"ftp://127.0.0.1:1"}, {"http://127.0.0.1"}, {"http://127.0.0.1:1/path"}} {
		target.WantStatus(t, fmt.Sprintf("add %q", bad), addTo(false, bad...), codes.InvalidArgument, "etcdserver: given member URLs are invalid")
	}
	target.WantStatus(t, "add of a URL in use", addTo(true, m.PeerURL), codes.FailedPrecondition, "etcdserver: Peer URLs already exists")
	_, err := a.MemberRemove(ctx(t), &pb.MemberRemoveRequest{ID: 1})
	target.WantStatus(t, "remove unknown", err, codes.NotFound, notFound)
	_, err = a.MemberUpdate(ctx(t), &pb.MemberUpdateRequest{ID: 1, PeerURLs: []string{"http://127.0.0.1:1"}})
	target.WantStatus(t, "update unknown", err, codes.NotFound, notFound)
	_, err = a.MemberPromote(ctx(t), &pb.MemberPromoteRequest{ID: 1})
	target.WantStatus(t, "promote unknown", err, codes.NotFound, notFound)
	_, err = a.MemberPromote(ctx(t), &pb.MemberPromoteRequest{ID: id(t, m)})
	target.WantStatus(t, "promote a voter", err, codes.FailedPrecondition, "etcdserver: can only promote a learner member")
}

// Updating changes the peer URLs and nothing else.
func TestMemberUpdate(t *testing.T) {
	m := target.Single(t)
	a := m.API()
	urls := []string{"http://127.0.0.1:11", "http://127.0.0.1:12"}
	r, err := a.MemberUpdate(ctx(t), &pb.MemberUpdateRequest{ID: id(t, m), PeerURLs: urls})
	target.Must(t, err)
	for _, l := range [][]*pb.Member{r.Members, members(t, a)} {
		if len(l) != 1 || !slices.Equal(l[0].PeerURLs, urls) || l[0].Name != m.Name || l[0].IsLearner {
			t.Errorf("%v", l)
		}
	}
	mustPut(t, a, "k", "v")
}

// A member added to a cluster whose WAL has been released catches up by a snapshot and then has the
// same data.
func TestAddedMemberCatchesUpBySnapshot(t *testing.T) {
	c := target.One(t, "--snapshot-count", "50", "--snapshot-catchup-entries", "10")
	a := c.Members[0].API()
	fill(t, a, "k", 150)
	_, err := a.Compact(ctx(t), &pb.CompactionRequest{Revision: 100})
	target.Must(t, err)
	m := c.NewMember("m2")
	add(t, a, m, false)
	m.Start()
	m.WaitReady()
	if v := value(t, m.API(), "k0149"); v != "value" {
		t.Errorf("last key on the new member: %q", v)
	}
	r, err := m.API().Range(ctx(t), &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Serializable: true, CountOnly: true})
	if err != nil || r.Count != 150 {
		t.Errorf("%v %v", r, err)
	}
	c.WantSameData(t)
	mustPut(t, m.API(), "from", "new")
	if v := value(t, a, "from"); v != "new" {
		t.Errorf("written through the new member: %q", v)
	}
}

// A follower that was away until the leader had released its WAL comes back by a snapshot, with
// watches that miss nothing.
func TestFollowerComesBackBySnapshot(t *testing.T) {
	c := target.Three(t, "--snapshot-count", "50", "--snapshot-catchup-entries", "10")
	f := c.Follower()
	fa, la := f.API(), c.Leader().API()
	w, err := fa.Watch(target.Ctx(t, 20*time.Second))
	target.Must(t, err)
	target.Must(t, w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k"), RangeEnd: []byte("l")}}}))
	if r, err := w.Recv(); err != nil || !r.Created {
		t.Fatal(r, err)
	}
	f.Signal(syscall.SIGSTOP)
	fill(t, la, "k", 150)
	f.Signal(syscall.SIGCONT)
	var last int64
	for n := 0; n < 150; {
		r, err := w.Recv()
		target.Must(t, err)
		for _, e := range r.Events {
			if want := fmt.Sprintf("k%04d", n); string(e.Kv.Key) != want || e.Kv.ModRevision <= last {
				t.Fatalf("event %d is %s at %d, want %s after %d", n, e.Kv.Key, e.Kv.ModRevision, want, last)
			}
			last = e.Kv.ModRevision
			n++
		}
	}
	c.WantSameData(t)
}

// A dead member is replaced: removed from the list, a new one added, and the data is complete on
// it.
func TestReplaceDeadMember(t *testing.T) {
	c := target.Three(t)
	f := c.Follower()
	dead := id(t, f)
	l := c.Leader().API()
	fill(t, l, "k", 50)
	c.Drop(f)
	retry(t, "remove", func() error {
		_, err := l.MemberRemove(target.Ctx(t, 5*time.Second), &pb.MemberRemoveRequest{ID: dead})
		return err
	})
	m := c.NewMember("m4")
	newID := add(t, l, m, false)
	if newID == dead {
		t.Error("the new member has the ID of the removed one")
	}
	m.Start()
	m.WaitReady()
	if n := len(members(t, m.API())); n != 3 {
		t.Errorf("%d members", n)
	}
	c.WantSameData(t)
	_, err := l.MemberRemove(ctx(t), &pb.MemberRemoveRequest{ID: dead})
	target.WantStatus(t, "second removal", err, codes.NotFound, notFound)
}

// A removed member stops by itself, and does not serve when it is started again with its old data.
func TestRemovedMemberStops(t *testing.T) {
	c := target.Three(t, "--strict-reconfig-check=false")
	f := c.Follower()
	l := c.Leader().API()
	gone := id(t, f)
	retry(t, "remove", func() error {
		_, err := l.MemberRemove(target.Ctx(t, 5*time.Second), &pb.MemberRemoveRequest{ID: gone})
		return err
	})
	f.WaitExit(15 * time.Second)
	if n := len(members(t, l)); n != 2 {
		t.Errorf("%d members", n)
	}
	mustPut(t, l, "k", "v")
	f.Kill()
	f.Start()
	if err := put(f.API(), "k", "from the removed"); err == nil {
		t.Error("the removed member took a write")
	}
	if v := value(t, l, "k"); v != "v" {
		t.Errorf("k = %q", v)
	}
}

// A learner gets the data without a vote, serves only stale reads and its status, and votes after
// it was promoted.
func TestLearner(t *testing.T) {
	c := target.One(t)
	a := c.Members[0].API()
	fill(t, a, "k", 20)
	m := c.NewMember("m2")
	lid := add(t, a, m, true)
	_, err := a.MemberPromote(ctx(t), &pb.MemberPromoteRequest{ID: lid})
	target.WantStatus(t, "promote before it started", err, codes.FailedPrecondition, notInSync)
	_, err = a.MemberAdd(ctx(t), &pb.MemberAddRequest{PeerURLs: []string{target.URL(t)}, IsLearner: true})
	target.WantStatus(t, "second learner", err, codes.FailedPrecondition, "etcdserver: too many learner members in cluster")
	m.Start()
	b := m.API()
	target.Eventually(t, 15*time.Second, "learner has the data", func() error {
		r, err := b.Range(target.Ctx(t, time.Second), &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Serializable: true})
		if err == nil && r.Count != 20 {
			err = fmt.Errorf("%d keys", r.Count)
		}
		return err
	})
	st, err := b.Status(ctx(t), &pb.StatusRequest{})
	if err != nil || !st.IsLearner || st.Leader != id(t, c.Members[0]) {
		t.Errorf("status: %v %v", st, err)
	}
	for _, x := range members(t, a) {
		if x.IsLearner != (x.ID == lid) {
			t.Errorf("list: %v", x)
		}
	}
	calls := map[string]func() error{
		"linearizable read": func() error { _, e := b.Range(ctx(t), &pb.RangeRequest{Key: []byte("k")}); return e },
		"put":               func() error { return put(b, "k", "v") },
		"txn":               func() error { _, e := b.Txn(ctx(t), target.Then(target.OpGet("k", ""))); return e },
		"member list":       func() error { _, e := b.MemberList(ctx(t), &pb.MemberListRequest{}); return e },
		"grant":             func() error { _, e := b.LeaseGrant(ctx(t), &pb.LeaseGrantRequest{TTL: 10}); return e },
		"watch": func() error {
			w, e := b.Watch(ctx(t))
			if e == nil {
				_, e = w.Recv()
			}
			return e
		},
	}
	for what, call := range calls {
		target.WantStatus(t, what+" on the learner", call(), codes.FailedPrecondition, notForLearner)
	}
	_, err = a.MoveLeader(ctx(t), &pb.MoveLeaderRequest{TargetID: lid})
	target.WantStatus(t, "leadership to a learner", err, codes.FailedPrecondition, "etcdserver: bad leader transferee")
	if r := m.Do("GET", "/readyz", ""); r.Code != 503 || !strings.Contains(r.Body, "[-]non_learner failed: not supported for learner") {
		t.Errorf("readyz of the learner: %+v", r)
	}
	// The learner has no vote: without it the cluster still writes.
	m.Signal(syscall.SIGSTOP)
	mustPut(t, a, "without", "learner")
	m.Signal(syscall.SIGCONT)

	var r *pb.MemberPromoteResponse
	retry(t, "promote", func() (err error) {
		r, err = a.MemberPromote(target.Ctx(t, 5*time.Second), &pb.MemberPromoteRequest{ID: lid})
		return err
	})
	for _, x := range r.Members {
		if x.IsLearner {
			t.Errorf("after promotion: %v", x)
		}
	}
	m.WaitReady()
	mustPut(t, b, "k", "v")
	// Now it has one of two votes.
	c.Members[0].Signal(syscall.SIGSTOP)
	_, err = b.Put(target.Ctx(t, 2*time.Second), &pb.PutRequest{Key: []byte("k"), Value: []byte("minority")})
	if err == nil {
		t.Error("one of two voters wrote alone")
	}
	c.Members[0].Signal(syscall.SIGCONT)
}

// A learner can be removed at any time, also one that never started.
func TestRemoveLearner(t *testing.T) {
	c := target.One(t)
	a := c.Members[0].API()
	r, err := a.MemberAdd(ctx(t), &pb.MemberAddRequest{PeerURLs: []string{target.URL(t)}, IsLearner: true})
	target.Must(t, err)
	if r.Member.Name != "" || !r.Member.IsLearner || len(r.Members) != 2 {
		t.Errorf("added: %v", r)
	}
	rm, err := a.MemberRemove(ctx(t), &pb.MemberRemoveRequest{ID: r.Member.ID})
	if err != nil || len(rm.Members) != 1 {
		t.Errorf("%v %v", rm, err)
	}
	mustPut(t, a, "k", "v")
}

// The number of learners has a limit that a flag raises.
func TestMaxLearners(t *testing.T) {
	c := target.One(t, "--max-learners", "2")
	a := c.Members[0].API()
	for i := range 3 {
		_, err := a.MemberAdd(ctx(t), &pb.MemberAddRequest{PeerURLs: []string{target.URL(t)}, IsLearner: true})
		if i < 2 {
			target.Must(t, err)
		} else {
			target.WantStatus(t, "third learner", err, codes.FailedPrecondition, "etcdserver: too many learner members in cluster")
		}
	}
}

// A voter that has not started counts as down: a second addition, which needs its vote, is refused.
func TestStrictReconfigNotStarted(t *testing.T) {
	a := target.Single(t).API()
	url := func() []string { return []string{target.URL(t)} }
	_, err := a.MemberAdd(ctx(t), &pb.MemberAddRequest{PeerURLs: url()})
	target.Must(t, err)
	_, err = a.MemberAdd(target.Ctx(t, 3*time.Second), &pb.MemberAddRequest{PeerURLs: url()})
	target.WantStatus(t, "second addition", err, codes.Unknown, notStarted)
	r, err := a.MemberList(ctx(t), &pb.MemberListRequest{})
	if err != nil || len(r.Members) != 2 {
		t.Errorf("%v %v", r, err)
	}
}

// An addition while members are down is refused where it could cost the quorum: with 1 of 3 down,
// or 2 of 5; with 1 of 5 down it is allowed.
func TestStrictReconfigWithMembersDown(t *testing.T) {
	attempt := func(t testing.TB, a target.API) error {
		_, err := a.MemberAdd(target.Ctx(t, 8*time.Second), &pb.MemberAddRequest{PeerURLs: []string{target.URL(t)}})
		return err
	}
	t.Run("1of3", func(t *testing.T) {
		c := target.Three(t)
		a := c.Leader().API()
		c.Follower().Kill()
		target.WantStatus(t, "add", attempt(t, a), codes.Unavailable, unhealthy)
	})
	t.Run("1and2of5", func(t *testing.T) {
		c := target.Start(t, 5)
		a := c.Leader().API()
		c.Follower().Kill()
		// Allowed as soon as the others have been connected for some seconds.
		retry(t, "addition with 1 of 5 down", func() error { return attempt(t, a) })
		c.Follower().Kill()
		if err := attempt(t, a); err == nil {
			t.Error("2 of 5 down, and one not started: an addition was allowed")
		}
	})
}

// Without the strict check the same addition is allowed.
func TestNoStrictReconfig(t *testing.T) {
	c := target.Three(t, "--strict-reconfig-check=false")
	a := c.Leader().API()
	c.Follower().Kill()
	_, err := a.MemberAdd(ctx(t), &pb.MemberAddRequest{PeerURLs: []string{target.URL(t)}})
	target.Must(t, err)
}

// Leadership moves to the named voter on request of the leader only; no answer carries a header.
func TestMoveLeader(t *testing.T) {
	c := target.Three(t)
	l, f := c.Leader(), c.Follower()
	fid := id(t, f)
	_, err := f.API().MoveLeader(ctx(t), &pb.MoveLeaderRequest{TargetID: fid})
	target.WantStatus(t, "asked of a follower", err, codes.FailedPrecondition, "etcdserver: not leader")
	_, err = l.API().MoveLeader(ctx(t), &pb.MoveLeaderRequest{TargetID: 12345})
	target.WantStatus(t, "to nobody", err, codes.FailedPrecondition, "etcdserver: bad leader transferee")
	_, err = l.API().MoveLeader(ctx(t), &pb.MoveLeaderRequest{TargetID: id(t, l)})
	if err != nil {
		t.Errorf("to the leader itself: %v", err)
	}
	r, err := l.API().MoveLeader(ctx(t), &pb.MoveLeaderRequest{TargetID: fid})
	if err != nil || r.Header != nil {
		t.Fatalf("%v %v", r, err)
	}
	if now := c.Leader(); now != f {
		t.Errorf("leader is %s, want %s", now.Name, f.Name)
	}
	mustPut(t, l.API(), "k", "v")
}

// When the leader dies the others elect one, and every acknowledged write is still there.
func TestLeaderDeath(t *testing.T) {
	c := target.Three(t)
	l := c.Leader()
	a := l.API()
	fill(t, a, "k", 100)
	l.Kill()
	start := time.Now()
	n := c.Leader()
	if n == l {
		t.Fatal("the dead member leads")
	}
	target.Eventually(t, 10*time.Second, "write after the election", func() error { return put(n.API(), "after", "1") })
	t.Logf("writable %v after the leader's death", time.Since(start))
	r, err := n.API().Range(ctx(t), &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), CountOnly: true})
	if err != nil || r.Count != 100 {
		t.Errorf("%v %v", r, err)
	}
	l.Start()
	l.WaitReady()
	c.WantSameData(t)
	st, err := l.API().Status(ctx(t), &pb.StatusRequest{})
	if err != nil || st.Leader != id(t, n) {
		t.Errorf("the old leader follows %x: %v", st.GetLeader(), err)
	}
}

// A client of all members writes on while the leader dies and comes back.
func TestClientFailsOver(t *testing.T) {
	c := target.Three(t)
	cli := c.Client()
	ok := 0
	l := c.Leader()
	for i := range 60 {
		if i == 20 {
			l.Kill()
		}
		if i == 40 {
			l.Start()
		}
		// A write may be lost with the leader; it is repeated, not skipped.
		target.Eventually(t, 15*time.Second, fmt.Sprint("write ", i), func() error {
			cc, cancel := context.WithTimeout(context.Background(), 3*time.Second)
			defer cancel()
			_, err := cli.Put(cc, fmt.Sprintf("k%02d", i), "v")
			return err
		})
		ok++
	}
	l.WaitReady()
	r, err := l.API().Range(ctx(t), &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), CountOnly: true})
	if err != nil || r.Count != 60 || ok != 60 {
		t.Errorf("%v %v after %d writes", r, err, ok)
	}
}

// A leader stopped with SIGTERM transfers its leadership first, so that writes need not wait for an
// election timeout.
func TestStoppedLeaderHandsOver(t *testing.T) {
	c := target.Three(t)
	l := c.Leader()
	f := c.Follower()
	before, err := f.API().Status(ctx(t), &pb.StatusRequest{})
	target.Must(t, err)
	l.Stop()
	// Without the transfer, both would follow the stopped member until the election timeout.
	if !slices.ContainsFunc(c.Members, func(m *target.Member) bool { return m != l && leads(t, m) }) {
		t.Error("no other member is the leader after the stop")
	}
	target.Eventually(t, 15*time.Second, "write", func() error { return put(f.API(), "k", "v") })
	after, err := f.API().Status(ctx(t), &pb.StatusRequest{})
	if err != nil || after.RaftTerm != before.RaftTerm+1 {
		t.Errorf("term %d after %d, want one election: %v", after.GetRaftTerm(), before.RaftTerm, err)
	}
}

// All members die at once and are started again: the data and the members are as before.
func TestAllMembersRestart(t *testing.T) {
	c := target.Three(t)
	a := c.Members[0].API()
	fill(t, a, "k", 100)
	g, err := a.LeaseGrant(ctx(t), &pb.LeaseGrantRequest{TTL: 600})
	target.Must(t, err)
	_, err = a.Put(ctx(t), &pb.PutRequest{Key: []byte("leased"), Lease: g.ID})
	target.Must(t, err)
	before := members(t, a)
	c.RebootAll()
	a = c.Members[1].API()
	r, err := a.Range(ctx(t), &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("m")})
	if err != nil || r.Count != 101 || r.Header.Revision != 102 {
		t.Errorf("%d keys at revision %d: %v", r.GetCount(), r.GetHeader().GetRevision(), err)
	}
	l, err := a.LeaseTimeToLive(ctx(t), &pb.LeaseTimeToLiveRequest{ID: g.ID, Keys: true})
	if err != nil || l.TTL <= 0 || len(l.Keys) != 1 {
		t.Errorf("lease: %v %v", l, err)
	}
	if after := members(t, a); fmt.Sprint(after) != fmt.Sprint(before) {
		t.Errorf("members %v, before %v", after, before)
	}
	c.WantSameData(t)
}

// A member without a majority neither writes nor reads linearizably; it answers stale reads, and
// recovers with the others.
func TestMinorityCannotWrite(t *testing.T) {
	c := target.Three(t)
	m := c.Members[0]
	a := m.API()
	mustPut(t, a, "k", "before")
	c.Members[1].Signal(syscall.SIGSTOP)
	c.Members[2].Signal(syscall.SIGSTOP)
	if _, err := a.Put(target.Ctx(t, 3*time.Second), &pb.PutRequest{Key: []byte("k"), Value: []byte("minority")}); err == nil {
		t.Error("a write without a majority succeeded")
	}
	if _, err := a.Range(target.Ctx(t, 2*time.Second), &pb.RangeRequest{Key: []byte("k")}); err == nil {
		t.Error("a linearizable read without a majority succeeded")
	}
	r, err := a.Range(ctx(t), &pb.RangeRequest{Key: []byte("k"), Serializable: true})
	if err != nil || string(r.Kvs[0].Value) != "before" {
		t.Errorf("serializable read: %v %v", r, err)
	}
	c.Members[1].Signal(syscall.SIGCONT)
	c.Members[2].Signal(syscall.SIGCONT)
	target.Eventually(t, 15*time.Second, "write after the majority is back", func() error { return put(a, "k2", "after") })
	// The write that timed out either happened or did not, but equally everywhere.
	c.WantSameData(t)
}

// A call that requires a leader fails at once, and an open watch is ended, on a member that has
// lost it.
func TestRequireLeader(t *testing.T) {
	c := target.Three(t, "--election-timeout", "500")
	m := c.Members[0]
	a := m.API()
	need := metadata.AppendToOutgoingContext(target.Ctx(t, 20*time.Second), "hasleader", "true")
	w, err := a.Watch(need)
	target.Must(t, err)
	target.Must(t, w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}}))
	if r, err := w.Recv(); err != nil || !r.Created {
		t.Fatal(r, err)
	}
	c.Members[1].Kill()
	c.Members[2].Kill()
	_, err = w.Recv()
	target.WantStatus(t, "open watch", err, codes.Unavailable, "etcdserver: no leader")
	_, err = a.Range(need, &pb.RangeRequest{Key: []byte("k"), Serializable: true})
	target.WantStatus(t, "read", err, codes.Unavailable, "etcdserver: no leader")
	w, err = a.Watch(need)
	if err == nil {
		_, err = w.Recv()
	}
	target.WantStatus(t, "new watch", err, codes.Unavailable, "etcdserver: no leader")
	st, err := a.Status(ctx(t), &pb.StatusRequest{})
	if err != nil || st.Leader != 0 || !slices.Contains(st.Errors, "etcdserver: no leader") {
		t.Errorf("status: %v %v", st, err)
	}
}

// A member that lost its data and starts as if the cluster were new is refused; it must not vote
// with an empty log.
func TestWipedMemberIsRefused(t *testing.T) {
	c := target.Three(t)
	f := c.Follower()
	mustPut(t, c.Leader().API(), "k", "v")
	f.Kill()
	target.Must(t, os.RemoveAll(f.Dir))
	f.Start()
	if err := f.WaitExit(15 * time.Second); err == nil {
		t.Error("the wiped member ended without an error")
	}
	if !strings.Contains(f.Log(), "has already been bootstrapped") {
		t.Errorf("its log does not say why:\n%s", f.Log())
	}
	mustPut(t, c.Leader().API(), "k", "v2")
}

// From the data of one cleanly stopped member a cluster of one is made by force; it has the data
// and takes new members.
func TestForceNewCluster(t *testing.T) {
	c := target.Three(t)
	fill(t, c.Members[0].API(), "k", 50)
	m := c.Follower()
	last := value(t, m.API(), "k0049") // the follower has everything
	m.Stop()
	for _, x := range slices.Clone(c.Members) {
		if x != m {
			c.Drop(x)
		}
	}
	args := slices.Clone(m.Args)
	m.Args = append(m.Args, "--force-new-cluster")
	m.Start()
	m.WaitReady()
	a := m.API()
	if l := members(t, a); len(l) != 1 || l[0].Name != m.Name {
		t.Errorf("members %v", l)
	}
	r, err := a.Range(ctx(t), &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), CountOnly: true})
	if err != nil || r.Count != 50 || last != "value" {
		t.Errorf("%v %v", r, err)
	}
	m.Kill()
	m.Args = args
	m.Start()
	m.WaitReady()
	a = m.API()
	n := c.NewMember("fresh")
	lid := add(t, a, n, true)
	n.Start()
	retry(t, "promote", func() error {
		_, err := a.MemberPromote(target.Ctx(t, 5*time.Second), &pb.MemberPromoteRequest{ID: lid})
		return err
	})
	n.WaitReady()
	c.WantSameData(t)
}

// Two clusters with different tokens have different IDs.
func TestClusterToken(t *testing.T) {
	x, y := target.Prepare(t), target.Prepare(t)
	y.SetFlag("--initial-cluster-token", "another")
	x.Start()
	y.Start()
	x.WaitReady()
	y.WaitReady()
	hx, err := x.API().MemberList(ctx(t), &pb.MemberListRequest{})
	target.Must(t, err)
	hy, err := y.API().MemberList(ctx(t), &pb.MemberListRequest{})
	target.Must(t, err)
	if hx.Header.ClusterId == hy.Header.ClusterId || hx.Header.MemberId == hy.Header.MemberId {
		t.Errorf("IDs %x/%x and %x/%x", hx.Header.ClusterId, hx.Header.MemberId, hy.Header.ClusterId, hy.Header.MemberId)
	}
}
