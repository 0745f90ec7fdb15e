// Package maint tests maintenance: status, hashes, snapshots,
// alarms, quotas, compaction and limits.
package maint

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/testprog"
	"github.com/coordd/coordd/tests/conformance/target"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

func TestMain(m *testing.M) { target.Main(m) }

const (
	noSpace   = "etcdserver: mvcc: database space exceeded"
	compacted = "etcdserver: mvcc: required revision has been compacted"
	futureRev = "etcdserver: mvcc: required revision is a future revision"
	corrupt   = "etcdserver: corrupt cluster"
	tooLarge  = "etcdserver: request is too large"
)

func ctx(t testing.TB) context.Context { return target.Ctx(t, 10*time.Second) }

func one(t testing.TB, flags ...string) (*target.Member, target.API) {
	t.Helper()
	m := target.Single(t, flags...)
	return m, m.API(grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30), grpc.MaxCallSendMsgSize(1<<30)))
}

func put(a target.API, key string, value []byte) error {
	c, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	_, err := a.Put(c, &pb.PutRequest{Key: []byte(key), Value: value})
	return err
}

func st(t testing.TB, a target.API) *pb.StatusResponse {
	t.Helper()
	s, err := a.Status(ctx(t), &pb.StatusRequest{})
	target.Must(t, err)
	return s
}

func count(t testing.TB, a target.API) int64 {
	t.Helper()
	r, err := a.Range(ctx(t), &pb.RangeRequest{Key: []byte("\x00"), RangeEnd: []byte("\x00"), CountOnly: true})
	target.Must(t, err)
	return r.Count
}

// Status returns version, sizes, leader, term and indexes; they agree between members and grow with
// writes.
func TestStatus(t *testing.T) {
	c := target.Three(t, "--quota-backend-bytes", "100000000")
	l, f := c.Leader(), c.Follower()
	la, fa := l.API(), f.API()
	before := st(t, la)
	for i := range 20 {
		target.Must(t, put(la, fmt.Sprint(i), make([]byte, 20000)))
	}
	x := st(t, la)
	if x.Header.MemberId != x.Leader || x.Leader == 0 || x.RaftTerm == 0 || x.RaftTerm != x.Header.RaftTerm || x.Header.Revision != 21 {
		t.Errorf("leader: %v", x)
	}
	if x.RaftIndex < before.RaftIndex+20 || x.RaftAppliedIndex < before.RaftAppliedIndex+20 || x.RaftAppliedIndex > x.RaftIndex {
		t.Errorf("indexes %d/%d, before %d/%d", x.RaftIndex, x.RaftAppliedIndex, before.RaftIndex, before.RaftAppliedIndex)
	}
	if !strings.HasPrefix(x.Version, "3.") || x.IsLearner || len(x.Errors) != 0 || x.DbSizeQuota != 100000000 {
		t.Errorf("leader: %v", x)
	}
	if x.DowngradeInfo == nil || x.DowngradeInfo.Enabled {
		t.Errorf("downgrade info: %v", x.DowngradeInfo)
	}
	target.Until(t, 5*time.Second, "sizes grow", func() bool {
		y := st(t, la)
		return y.DbSize > 400000 && y.DbSizeInUse > 400000 && y.DbSizeInUse <= y.DbSize
	})
	y := st(t, fa)
	if y.Leader != x.Leader || y.Header.MemberId == x.Leader || y.RaftTerm != x.RaftTerm || y.Version != x.Version || y.Header.ClusterId != x.Header.ClusterId {
		t.Errorf("follower: %v", y)
	}
	target.Until(t, 15*time.Second, "storage version", func() bool { return strings.HasPrefix(st(t, la).StorageVersion, "3.") })
}

// Without a flag the quota is 2 GiB.
func TestDefaultQuota(t *testing.T) {
	_, a := one(t)
	if s := st(t, a); s.DbSizeQuota != 2<<30 {
		t.Errorf("quota %d", s.DbSizeQuota)
	}
}

// Defragmenting while serving gives free space back and changes neither data nor revision nor
// watches.
func TestDefragment(t *testing.T) {
	_, a := one(t)
	w, err := a.Watch(target.Ctx(t, 20*time.Second))
	target.Must(t, err)
	target.Must(t, w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("after")}}}))
	_, err = w.Recv()
	target.Must(t, err)
	for range 60 {
		target.Must(t, put(a, "big", make([]byte, 100000)))
	}
	for i := range 10 {
		target.Must(t, put(a, fmt.Sprint("k", i), []byte("v")))
	}
	target.Until(t, 10*time.Second, "the file grows", func() bool { return st(t, a).DbSize > 5000000 })
	rev := st(t, a).Header.Revision
	_, err = a.Compact(ctx(t), &pb.CompactionRequest{Revision: rev, Physical: true})
	target.Must(t, err)
	h1, err := a.HashKV(ctx(t), &pb.HashKVRequest{})
	target.Must(t, err)
	var before *pb.StatusResponse
	target.Until(t, 5*time.Second, "space becomes free", func() bool {
		before = st(t, a)
		return before.DbSizeInUse < 2000000 && before.DbSize > 5000000
	})
	d, err := a.Defragment(target.Ctx(t, 20*time.Second), &pb.DefragmentRequest{})
	if err != nil || d.Header != nil {
		t.Fatalf("%v %v", d, err)
	}
	after := st(t, a)
	if after.DbSize >= before.DbSize/2 || after.Header.Revision != rev {
		t.Errorf("size %d after %d, revision %d after %d", after.DbSize, before.DbSize, after.Header.Revision, rev)
	}
	h2, err := a.HashKV(ctx(t), &pb.HashKVRequest{})
	if err != nil || h2.Hash != h1.Hash || count(t, a) != 11 {
		t.Errorf("hash %d after %d, %d keys: %v", h2.GetHash(), h1.Hash, count(t, a), err)
	}
	target.Must(t, put(a, "after", nil))
	if r, err := w.Recv(); err != nil || len(r.Events) != 1 {
		t.Errorf("watch: %v %v", r, err)
	}
}

// The hash of the keys is equal on all members after one history, at any revision that is kept, and
// after a restart.
func TestHashKV(t *testing.T) {
	c := target.Three(t)
	a := c.Members[0].API()
	for i := range 40 {
		target.Must(t, put(a, fmt.Sprint("k", i%7), []byte(fmt.Sprint(i))))
		if i%5 == 0 {
			_, err := a.DeleteRange(ctx(t), &pb.DeleteRangeRequest{Key: []byte("k3")})
			target.Must(t, err)
		}
	}
	_, err := a.Txn(ctx(t), target.Then(target.OpPut("x", "1"), target.OpPut("y", "2"), target.OpDel("k1", "k3")))
	target.Must(t, err)
	hashes := func(rev int64) []uint32 {
		t.Helper()
		var l []uint32
		for _, m := range c.Members {
			h, err := m.API().HashKV(ctx(t), &pb.HashKVRequest{Revision: rev})
			target.Must(t, err)
			if rev != 0 && h.HashRevision != rev {
				t.Errorf("hash revision %d, want %d", h.HashRevision, rev)
			}
			l = append(l, h.Hash)
		}
		return l
	}
	equal := func(what string, rev int64) uint32 {
		t.Helper()
		l := hashes(rev)
		if l[0] != l[1] || l[1] != l[2] {
			t.Errorf("%s: %v", what, l)
		}
		return l[0]
	}
	c.WantSameData(t)
	now := st(t, a).Header.Revision
	head, mid := equal("head", now), equal("middle", 20)
	if head == mid {
		t.Error("different contents have one hash")
	}
	target.Must(t, put(a, "more", nil))
	c.WantSameData(t)
	if h := equal("old head", now); h != head {
		t.Errorf("the hash of revision %d became %d, was %d", now, h, head)
	}
	_, err = a.Compact(ctx(t), &pb.CompactionRequest{Revision: 25, Physical: true})
	target.Must(t, err)
	c.WantSameData(t)
	if equal("head after compaction", now) == head {
		t.Log("compaction did not change the hash")
	}
	_, err = a.HashKV(ctx(t), &pb.HashKVRequest{Revision: 20})
	target.WantStatus(t, "compacted", err, codes.OutOfRange, compacted)
	_, err = a.HashKV(ctx(t), &pb.HashKVRequest{Revision: now + 50})
	target.WantStatus(t, "future", err, codes.OutOfRange, futureRev)
	h, err := a.HashKV(ctx(t), &pb.HashKVRequest{})
	if err != nil || h.CompactRevision != 25 || h.Header.Revision != now+1 {
		t.Errorf("%v %v", h, err)
	}
	before := equal("before restart", now)
	c.RebootAll()
	c.WantSameData(t)
	if after := equal("after restart", now); after != before {
		t.Errorf("hash %d after the restart, %d before", after, before)
	}
}

// The hash of the whole store changes with the data, and is answered with the revision.
func TestHash(t *testing.T) {
	_, a := one(t)
	h1, err := a.Hash(ctx(t), &pb.HashRequest{})
	target.Must(t, err)
	target.Must(t, put(a, "k", []byte("v")))
	h2, err := a.Hash(ctx(t), &pb.HashRequest{})
	target.Must(t, err)
	h3, err := a.Hash(ctx(t), &pb.HashRequest{})
	target.Must(t, err)
	if h1.Hash == h2.Hash || h2.Hash != h3.Hash || h2.Header.Revision != 2 {
		t.Errorf("%v, %v, %v", h1, h2, h3)
	}
}

// snapshot reads a whole snapshot and checks the form of its stream.
func snapshot(t testing.TB, a target.API) []byte {
	t.Helper()
	s, err := a.Snapshot(target.Ctx(t, 20*time.Second), &pb.SnapshotRequest{})
	target.Must(t, err)
	var data []byte
	var left []uint64
	for {
		r, err := s.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		target.Must(t, err)
		if r.Header != nil {
			t.Errorf("a chunk has a header: %v", r.Header)
		}
		data = append(data, r.Blob...)
		left = append(left, r.RemainingBytes)
	}
	for i := 1; i < len(left); i++ {
		if left[i] > left[i-1] {
			t.Errorf("remaining bytes grow: %v", left)
			break
		}
	}
	n := len(data) - sha256.Size
	if n <= 0 || left[len(left)-1] != 0 {
		t.Fatalf("%d bytes, remaining %v", len(data), left)
	}
	if sum := sha256.Sum256(data[:n]); !bytes.Equal(sum[:], data[n:]) {
		t.Error("the last 32 bytes are not the SHA-256 of the rest")
	}
	if len(data)%512 != sha256.Size {
		t.Errorf("size %d is not a multiple of 512 and a hash, which tools check", len(data))
	}
	return data
}

// pairs opens a snapshot as the database file that it is and returns the latest pairs.
func pairs(t testing.TB, snap []byte) map[string]string {
	t.Helper()
	f := filepath.Join(t.TempDir(), "db")
	target.Must(t, os.WriteFile(f, snap[:len(snap)-sha256.Size], 0o600))
	db, err := bbolt.Open(f, 0o600, &bbolt.Options{ReadOnly: true, Timeout: time.Second})
	target.Must(t, err)
	defer db.Close()
	m := map[string]string{}
	target.Must(t, db.View(func(tx *bbolt.Tx) error {
		b := tx.Bucket([]byte("key"))
		if b == nil {
			return errors.New("no bucket named key")
		}
		return b.ForEach(func(k, v []byte) error {
			var kv mvccpb.KeyValue
			if err := proto.Unmarshal(v, &kv); err != nil {
				return err
			}
			if len(k) == 18 { // a deletion
				delete(m, string(kv.Key))
			} else {
				m[string(kv.Key)] = string(kv.Value)
			}
			return nil
		})
	}))
	return m
}

// A snapshot is a stream of chunks that ends with the SHA-256 of all before it.
func TestSnapshotStream(t *testing.T) {
	_, a := one(t)
	for i := range 20 {
		target.Must(t, put(a, fmt.Sprint(i), bytes.Repeat([]byte{byte(i)}, 10000)))
	}
	if n := len(snapshot(t, a)); n < 200000 {
		t.Errorf("%d bytes", n)
	}
}

// A snapshot is a database file that etcd's tools read: every acknowledged write is in it, nothing
// deleted is.
func TestSnapshotContents(t *testing.T) {
	_, a := one(t)
	for i := range 50 {
		target.Must(t, put(a, fmt.Sprint("k", i), []byte(fmt.Sprint("v", i))))
	}
	_, err := a.DeleteRange(ctx(t), &pb.DeleteRangeRequest{Key: []byte("k7")})
	target.Must(t, err)
	target.Must(t, put(a, "k1", []byte("changed")))
	m := pairs(t, snapshot(t, a)) // asked for at once after the last write
	if len(m) != 49 || m["k1"] != "changed" || m["k49"] != "v49" || m["k7"] != "" {
		t.Errorf("%d pairs, k1=%q k49=%q k7=%q", len(m), m["k1"], m["k49"], m["k7"])
	}
}

// A follower gives a snapshot too, with all that it has applied.
func TestSnapshotFromFollower(t *testing.T) {
	c := target.Three(t)
	target.Must(t, put(c.Leader().API(), "k", []byte("v")))
	a := c.Follower().API()
	if _, err := a.Range(ctx(t), &pb.RangeRequest{Key: []byte("k")}); err != nil {
		t.Fatal(err)
	}
	if m := pairs(t, snapshot(t, a)); m["k"] != "v" {
		t.Errorf("%v", m)
	}
}

// withEachTool runs a test with the server's own etcdutl and with that of etcd. The server must
// continue on the directories of both. keeps is true if the tool keeps the revision of the
// snapshot.
func withEachTool(t *testing.T, test func(t *testing.T, tool string, keeps bool)) {
	t.Run("own", func(t *testing.T) { test(t, target.Etcdutl(t), target.IsEtcd()) })
	if !target.IsEtcd() {
		t.Run("etcd", func(t *testing.T) { test(t, testprog.Etcd(t, "3.7", "etcdutl"), true) })
	}
}

// restore creates the data directory of m from a snapshot.
func restore(t testing.TB, tool string, snap []byte, m *target.Member) {
	t.Helper()
	f := filepath.Join(t.TempDir(), "snap")
	target.Must(t, os.WriteFile(f, snap, 0o600))
	flag := func(name string) string {
		i := slices.Index(m.Args, name)
		return m.Args[i+1]
	}
	args := []string{
		"snapshot", "restore", f, "--data-dir", m.Dir, "--name", m.Name, "--initial-cluster", flag("--initial-cluster"),
		"--initial-advertise-peer-urls", m.PeerURL, "--initial-cluster-token", flag("--initial-cluster-token"),
	}
	if code, out := target.ExecProgram(t, 20*time.Second, tool, nil, args...); code != 0 {
		t.Fatalf("restore: exit %d\n%s", code, out)
	}
}

// A snapshot restored to a new member has the data and the leases. etcdutl keeps the revision and
// the history. coordd continues at a higher revision, so that none repeats.
func TestRestore(t *testing.T) { withEachTool(t, restoreOne) }

func restoreOne(t *testing.T, tool string, keeps bool) {
	_, a := one(t)
	for i := range 20 {
		target.Must(t, put(a, fmt.Sprint("k", i), []byte("v")))
	}
	g, err := a.LeaseGrant(ctx(t), &pb.LeaseGrantRequest{TTL: 600})
	target.Must(t, err)
	_, err = a.Put(ctx(t), &pb.PutRequest{Key: []byte("leased"), Lease: g.ID})
	target.Must(t, err)
	snap := snapshot(t, a)
	m := target.Prepare(t)
	restore(t, tool, snap, m)
	m.Start()
	m.WaitReady()
	b := m.API()
	if n := count(t, b); n != 21 {
		t.Errorf("%d keys", n)
	}
	if r := st(t, b).Header.Revision; r < 22 || keeps != (r == 22) {
		t.Errorf("revision %d after a snapshot at 22", r)
	}
	if _, err := b.LeaseRevoke(ctx(t), &pb.LeaseRevokeRequest{ID: g.ID}); err != nil || count(t, b) != 20 {
		t.Errorf("lease: %v, %d keys", err, count(t, b))
	}
	h1, err := a.HashKV(ctx(t), &pb.HashKVRequest{Revision: 22})
	target.Must(t, err)
	h2, err := b.HashKV(ctx(t), &pb.HashKVRequest{Revision: 22})
	if !keeps {
		target.WantStatus(t, "hash at the revision of the snapshot", err, codes.OutOfRange, compacted)
	} else if err != nil || h1.Hash != h2.Hash {
		t.Errorf("hash %v, original %v: %v", h2, h1, err)
	}
}

// One snapshot restored for three members makes a cluster of three with the data.
func TestRestoreThreeMembers(t *testing.T) { withEachTool(t, restoreThree) }

func restoreThree(t *testing.T, tool string, _ bool) {
	_, a := one(t)
	target.Must(t, put(a, "k", []byte("v")))
	snap := snapshot(t, a)
	c := target.PrepareCluster(t, 3)
	for _, m := range c.Members {
		restore(t, tool, snap, m)
		m.Start()
	}
	c.WaitReady()
	target.Must(t, put(c.Members[0].API(), "k2", []byte("v2")))
	for _, m := range c.Members {
		if n := count(t, m.API()); n != 2 {
			t.Errorf("%s: %d keys", m.Name, n)
		}
	}
	c.WantSameData(t)
}

// After a restore a watcher that had seen more than the snapshot learns that its revision is
// compacted.
func TestRestoreTellsWatchers(t *testing.T) {
	target.SkipEtcd(t, "it repeats revisions after a restore")
	tool := target.Etcdutl(t)
	_, a := one(t)
	for range 10 {
		target.Must(t, put(a, "k", []byte("v")))
	}
	snap := snapshot(t, a)
	for range 20 {
		target.Must(t, put(a, "k", []byte("lost")))
	}
	seen := st(t, a).Header.Revision
	m := target.Prepare(t)
	restore(t, tool, snap, m)
	m.Start()
	m.WaitReady()
	b := m.API()
	w, err := b.Watch(ctx(t))
	target.Must(t, err)
	target.Must(t, w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k"), StartRevision: seen + 1}}}))
	for {
		r, err := w.Recv()
		target.Must(t, err)
		if r.Canceled {
			if r.CompactRevision <= seen {
				t.Errorf("%v", r)
			}
			break
		}
	}
	if r := st(t, b).Header.Revision; r <= seen {
		t.Errorf("head %d after the restore, the watcher had seen %d", r, seen)
	}
}

// With a small quota writes fail with NOSPACE and an alarm is raised; reads, deletes and compaction
// work, and after freeing space and disarming writes do too.
func TestNoSpaceAndRecovery(t *testing.T) {
	m, a := one(t, "--quota-backend-bytes", "3000000", "--backend-batch-interval", "10ms")
	big := make([]byte, 100000)
	var err error
	puts := 0
	target.Until(t, 20*time.Second, "a put is refused", func() bool { // the quota counts what is in the data file
		if puts++; puts > 60 { // twice the quota must be enough
			big = nil
		}
		err = put(a, "big", big)
		return err != nil
	})
	target.WantStatus(t, "put over the quota", err, codes.ResourceExhausted, noSpace)
	al, err := a.Alarm(ctx(t), &pb.AlarmRequest{})
	if err != nil || len(al.Alarms) != 1 || al.Alarms[0].Alarm != pb.AlarmType_NOSPACE || al.Alarms[0].MemberID != st(t, a).Header.MemberId {
		t.Fatalf("alarms: %v %v", al, err)
	}
	if s := st(t, a); len(s.Errors) != 1 || !strings.Contains(s.Errors[0], "NOSPACE") {
		t.Errorf("status errors %q", s.Errors)
	}
	target.WantStatus(t, "small put", put(a, "k", nil), codes.ResourceExhausted, noSpace)
	_, err = a.LeaseGrant(ctx(t), &pb.LeaseGrantRequest{TTL: 10})
	target.WantStatus(t, "grant", err, codes.ResourceExhausted, noSpace)
	_, err = a.Txn(ctx(t), target.Then(target.OpPut("k", "v")))
	target.WantStatus(t, "txn with a put", err, codes.ResourceExhausted, noSpace)
	r, err := a.Range(ctx(t), &pb.RangeRequest{Key: []byte("big"), CountOnly: true})
	if err != nil || r.Count != 1 {
		t.Errorf("read: %v %v", r, err)
	}
	if _, err = a.Txn(ctx(t), target.Then(target.OpGet("big", ""))); err != nil {
		t.Errorf("read-only txn: %v", err)
	}
	if _, err = a.Txn(ctx(t), target.Then(target.OpDel("nothing", ""))); err != nil {
		t.Errorf("txn that only deletes: %v", err)
	}
	d, err := a.DeleteRange(ctx(t), &pb.DeleteRangeRequest{Key: []byte("big")})
	if err != nil || d.Deleted != 1 {
		t.Errorf("delete: %v %v", d, err)
	}
	_, err = a.Compact(ctx(t), &pb.CompactionRequest{Revision: d.Header.Revision, Physical: true})
	target.Must(t, err)
	_, err = a.Defragment(ctx(t), &pb.DefragmentRequest{})
	target.Must(t, err)
	al, err = a.Alarm(ctx(t), &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, MemberID: st(t, a).Header.MemberId, Alarm: pb.AlarmType_NOSPACE})
	// coordd clears the alarm by itself, and may have done so already. TestAlarms checks this answer for both.
	if err != nil || target.IsEtcd() && len(al.Alarms) != 1 {
		t.Errorf("disarm: %v %v", al, err)
	}
	if al, err = a.Alarm(ctx(t), &pb.AlarmRequest{}); err != nil || len(al.Alarms) != 0 {
		t.Errorf("alarms after the disarm: %v %v", al, err)
	}
	target.Must(t, put(a, "k", []byte("again")))
	if r := m.Do("GET", "/health", ""); r.Code != 200 {
		t.Errorf("health: %+v", r)
	}
}

// Alarms are a set of (member, type) that is set, listed and cleared exactly, and survives a
// restart.
func TestAlarms(t *testing.T) {
	m, a := one(t)
	call := func(action pb.AlarmRequest_AlarmAction, member uint64, kind pb.AlarmType) []string {
		t.Helper()
		r, err := a.Alarm(ctx(t), &pb.AlarmRequest{Action: action, MemberID: member, Alarm: kind})
		target.Must(t, err)
		var l []string
		for _, x := range r.Alarms {
			l = append(l, fmt.Sprintf("%d %v", x.MemberID, x.Alarm))
		}
		slices.Sort(l)
		return l
	}
	want := func(what string, got []string, want ...string) {
		t.Helper()
		if !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", what, got, want)
		}
	}
	const get, on, off = pb.AlarmRequest_GET, pb.AlarmRequest_ACTIVATE, pb.AlarmRequest_DEACTIVATE
	want("none", call(get, 0, 0))
	call(on, 7, pb.AlarmType_NONE) // without a type, nothing happens
	want("type none", call(get, 0, 0))
	want("set", call(on, 7, pb.AlarmType_NOSPACE), "7 NOSPACE")
	call(on, 7, pb.AlarmType_NOSPACE)
	call(on, 8, pb.AlarmType_CORRUPT)
	want("all", call(get, 0, 0), "7 NOSPACE", "8 CORRUPT")
	want("of one type", call(get, 0, pb.AlarmType_CORRUPT), "8 CORRUPT")
	want("clear a pair that is not set", call(off, 8, pb.AlarmType_NOSPACE))
	m.Reboot()
	a = m.API()
	want("after restart", call(get, 0, 0), "7 NOSPACE", "8 CORRUPT")
	target.WantStatus(t, "put", put(a, "k", nil), codes.DataLoss, corrupt)
	want("clear", call(off, 8, pb.AlarmType_CORRUPT), "8 CORRUPT")
	target.WantStatus(t, "put", put(a, "k", nil), codes.ResourceExhausted, noSpace)
	want("clear", call(off, 7, pb.AlarmType_NOSPACE), "7 NOSPACE")
	target.Must(t, put(a, "k", nil))
}

// Under a corruption alarm everything that goes through consensus is refused, and plain reads are
// served.
func TestCorruptAlarm(t *testing.T) {
	_, a := one(t)
	target.Must(t, put(a, "k", []byte("v")))
	id := st(t, a).Header.MemberId
	g, err := a.LeaseGrant(ctx(t), &pb.LeaseGrantRequest{TTL: 600})
	target.Must(t, err)
	_, err = a.Alarm(ctx(t), &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: id, Alarm: pb.AlarmType_CORRUPT})
	target.Must(t, err)
	_, txn := a.Txn(ctx(t), target.Then(target.OpPut("k", "2")))
	_, del := a.DeleteRange(ctx(t), &pb.DeleteRangeRequest{Key: []byte("k")})
	_, cmp := a.Compact(ctx(t), &pb.CompactionRequest{Revision: 2})
	_, grant := a.LeaseGrant(ctx(t), &pb.LeaseGrantRequest{TTL: 10})
	_, revoke := a.LeaseRevoke(ctx(t), &pb.LeaseRevokeRequest{ID: g.ID})
	for what, err := range map[string]error{"put": put(a, "k", nil), "txn": txn, "delete": del, "compact": cmp, "grant": grant, "revoke": revoke} {
		target.WantStatus(t, what, err, codes.DataLoss, corrupt)
	}
	r, err := a.Range(ctx(t), &pb.RangeRequest{Key: []byte("k")})
	if err != nil || len(r.Kvs) != 1 || string(r.Kvs[0].Value) != "v" {
		t.Errorf("read: %v %v", r, err)
	}
}

// Periodic compaction removes revisions older than its retention and keeps the live keys.
func TestAutoCompactionPeriodic(t *testing.T) {
	_, a := one(t, "--auto-compaction-mode", "periodic", "--auto-compaction-retention", "2s")
	for range 10 {
		target.Must(t, put(a, "k", []byte("old")))
	}
	target.Until(t, 15*time.Second, "compaction", func() bool {
		put(a, "tick", nil)
		_, err := a.Range(ctx(t), &pb.RangeRequest{Key: []byte("k"), Revision: 5})
		s, _ := status.FromError(err)
		return s.Code() == codes.OutOfRange && s.Message() == compacted
	})
	r, err := a.Range(ctx(t), &pb.RangeRequest{Key: []byte("k")})
	if err != nil || len(r.Kvs) != 1 || r.Kvs[0].Version != 10 {
		t.Errorf("%v %v", r, err)
	}
	head := r.Header.Revision
	if _, err := a.Range(ctx(t), &pb.RangeRequest{Key: []byte("k"), Revision: head}); err != nil {
		t.Errorf("a fresh revision is gone: %v", err)
	}
}

// Compaction by revisions is accepted as an option and never removes the revisions it is to retain.
func TestAutoCompactionRevision(t *testing.T) {
	_, a := one(t, "--auto-compaction-mode", "revision", "--auto-compaction-retention", "1000")
	for range 20 {
		target.Must(t, put(a, "k", []byte("v")))
	}
	if _, err := a.Range(ctx(t), &pb.RangeRequest{Key: []byte("k"), Revision: 2}); err != nil {
		t.Error(err)
	}
}

// A request over the limit is refused with a clear error, one far over it by the transport, and the
// limit can be set.
func TestRequestTooLarge(t *testing.T) {
	_, a := one(t)
	target.Must(t, put(a, "k", make([]byte, 1500000)))
	target.WantStatus(t, "over 1.5 MiB", put(a, "k", make([]byte, 1600000)), codes.InvalidArgument, tooLarge)
	err := put(a, "k", make([]byte, 2200000))
	if s, _ := status.FromError(err); s.Code() != codes.ResourceExhausted || !strings.HasPrefix(s.Message(), "grpc: received message larger than max (") {
		t.Errorf("over 2 MiB: %v", err)
	}
	_, a = one(t, "--max-request-bytes", "1000")
	target.Must(t, put(a, "k", make([]byte, 900)))
	target.WantStatus(t, "over the flag", put(a, "k", make([]byte, 1100)), codes.InvalidArgument, tooLarge)
	_, a = one(t, "--max-request-bytes", "4000000")
	target.Must(t, put(a, "k", make([]byte, 3500000)))
	r, err := a.Range(ctx(t), &pb.RangeRequest{Key: []byte("k")})
	if err != nil || len(r.Kvs[0].Value) != 3500000 {
		t.Errorf("large value back: %v", err)
	}
}

// The number of operations in a transaction has a limit, which can be set.
func TestMaxTxnOps(t *testing.T) {
	txn := func(n int) *pb.TxnRequest {
		x := &pb.TxnRequest{}
		for i := range n {
			x.Success = append(x.Success, target.OpPut(fmt.Sprint(i), "v"))
		}
		return x
	}
	const tooMany = "etcdserver: too many operations in txn request"
	_, a := one(t)
	_, err := a.Txn(ctx(t), txn(128))
	target.Must(t, err)
	_, err = a.Txn(ctx(t), txn(129))
	target.WantStatus(t, "129", err, codes.InvalidArgument, tooMany)
	_, a = one(t, "--max-txn-ops", "200")
	_, err = a.Txn(ctx(t), txn(200))
	target.Must(t, err)
	_, err = a.Txn(ctx(t), txn(201))
	target.WantStatus(t, "201", err, codes.InvalidArgument, tooMany)
}

// A downgrade is validated by version: form, distance of one minor; cancelling never fails.
func TestDowngradeValidation(t *testing.T) {
	m, a := one(t)
	var major, minor int
	target.Until(t, 15*time.Second, "cluster version", func() bool {
		r := m.Do("GET", "/version", "")
		i := strings.Index(r.Body, `"etcdcluster":"`)
		n, _ := fmt.Sscanf(r.Body[max(0, i):], `"etcdcluster":"%d.%d.`, &major, &minor)
		return n == 2 && minor > 0
	})
	call := func(action pb.DowngradeRequest_DowngradeAction, v string) error {
		r, err := a.Downgrade(ctx(t), &pb.DowngradeRequest{Action: action, Version: v})
		if err == nil && r.Version != fmt.Sprintf("%d.%d", major, minor) {
			t.Errorf("answer names version %q", r.Version)
		}
		return err
	}
	const validate, cancel = pb.DowngradeRequest_VALIDATE, pb.DowngradeRequest_CANCEL
	for _, bad := range []string{"", "x", "3", "3.6.x"} {
		target.WantStatus(t, "form "+bad, call(validate, bad), codes.InvalidArgument, "etcdserver: wrong downgrade target version format")
	}
	for _, far := range []string{fmt.Sprintf("%d.%d", major, minor), fmt.Sprintf("%d.%d.0", major, minor-2), fmt.Sprintf("%d.%d.0", major, minor+1)} {
		target.WantStatus(t, "target "+far, call(validate, far), codes.InvalidArgument, "etcdserver: invalid downgrade target version")
	}
	if err := call(validate, fmt.Sprintf("%d.%d.0", major, minor-1)); err != nil {
		t.Errorf("one minor down: %v", err)
	}
	if err := call(cancel, ""); err != nil {
		t.Errorf("cancel: %v", err)
	}
}
