package maint

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/conformance/target"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
)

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
	t.Run("own", func(t *testing.T) { test(t, target.Program(t, "etcdutl"), target.IsEtcd()) })
	if !target.IsEtcd() {
		t.Run("etcd", func(t *testing.T) { test(t, testenv.Etcd(t, "3.7", "etcdutl"), true) })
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
// the history. coordd continues at a higher revision, so that none repeats, and moves the keys of a
// session to a lease that nobody renews.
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
	leases, err := b.LeaseLeases(ctx(t), &pb.LeaseLeasesRequest{})
	target.Must(t, err)
	if len(leases.Leases) != 1 || keeps != (leases.Leases[0].ID == g.ID) {
		t.Fatalf("the leases are %v, and the snapshot had %d", leases.Leases, g.ID)
	}
	if _, err := b.LeaseRevoke(ctx(t), &pb.LeaseRevokeRequest{ID: leases.Leases[0].ID}); err != nil || count(t, b) != 20 {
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
	tool := target.Program(t, "etcdutl")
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
