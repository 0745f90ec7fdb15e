package etcddata

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc"
)

// The addresses do not answer: port 1 of loopback is closed.
const cluster = "m1=http://127.0.0.1:1,m2=http://127.0.0.2:1,m3=http://127.0.0.3:1"

// founding returns the description of a founding member, without data.
func founding(t *testing.T, name string) datadir.New {
	t.Helper()
	members, err := member.ParseInitialCluster(cluster, "token")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range members {
		if m.Name == name {
			return datadir.Founder(m.ID, members)
		}
	}
	t.Fatalf("no member %s", name)
	return datadir.New{}
}

// stopped creates a stopped member with the id self, whose log has the given entries. Only the first
// committed ones are known to be committed.
func stopped(t *testing.T, self member.ID, committed uint64, entries ...*raftpb.Entry) datadir.Dir {
	t.Helper()
	d := datadir.Dir{Root: t.TempDir()}
	n := founding(t, "m1")
	n.Self = self
	if err := d.Make(); err != nil {
		t.Fatal(err)
	}
	log, err := d.Create(n, datadir.Options{})
	if err != nil {
		t.Fatal(err)
	}
	for i, e := range entries {
		e.Index = new(uint64(i + 2))
	}
	hs := &raftpb.HardState{Term: new(uint64(9)), Vote: new(uint64(1)), Commit: new(committed + 1)}
	if err := errors.Join(log.Append(hs, entries, true), log.Close()); err != nil {
		t.Fatal(err)
	}
	return d
}

func put(t *testing.T, term uint64, value string) *raftpb.Entry {
	t.Helper()
	r := requestpb.InternalRaftRequest{Put: &rpcpb.PutRequest{Key: []byte("k"), Value: []byte(value)}}
	data, err := r.MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	return &raftpb.Entry{Term: &term, Type: raftpb.EntryNormal.Enum(), Data: data}
}

func change(t *testing.T, term uint64, cc *raftpb.ConfChange) *raftpb.Entry {
	t.Helper()
	data, err := proto.Marshal(cc)
	if err != nil {
		t.Fatal(err)
	}
	return &raftpb.Entry{Term: &term, Type: raftpb.EntryConfChange.Enum(), Data: data}
}

// row returns the row of the key k in a data file.
func row(t *testing.T, path string) (row string) {
	t.Helper()
	m, err := apply.Open(path, apply.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close() // it was only read, so an error loses nothing
	_, err = m.KV.Range([]byte("k"), nil, mvcc.RangeOptions{}, func(b []byte) error {
		row = string(b)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return row
}

// export calls Export with a new file.
func export(t *testing.T, from ...datadir.Dir) (path string, r Report, err error) {
	path = filepath.Join(t.TempDir(), "db")
	r, err = Export(t.Context(), from, path)
	return path, r, err
}

// The log with the highest last term is used, although another one is longer.
func TestNewestLog(t *testing.T) {
	id := func(name string) member.ID { return founding(t, name).Self }
	long := stopped(t, id("m1"), 1, put(t, 2, "a"), put(t, 2, "b"), put(t, 2, "c"), put(t, 2, "old leader"))
	short := stopped(t, id("m2"), 1, put(t, 2, "a"), put(t, 3, "new leader"))
	path, r, err := export(t, long, short)
	if err != nil {
		t.Fatal(err)
	}
	if r.From != short.Root || r.Index != 3 || r.Term != 3 || r.Uncertain != 1 || len(r.Absent) != 1 || !r.Complete() {
		t.Errorf("%+v", r)
	}
	if got := row(t, path); !strings.Contains(got, "new leader") {
		t.Errorf("row %q", got)
	}
}

// Members without a vote, and removed ones, do not count for a quorum.
func TestOtherMembers(t *testing.T) {
	m1, m3 := founding(t, "m1").Self, founding(t, "m3").Self
	learner := member.Member{ID: 77, PeerURLs: []string{"http://127.0.0.4:1"}, IsLearner: true}
	request := member.Request{Proposer: m1, ID: 1}
	add, remove := member.NewAdd(request, learner, 1), member.NewRemove(request, m3)

	_, r, err := export(t, stopped(t, m1, 1, put(t, 2, "v"), change(t, 2, add), change(t, 2, remove)))
	if err != nil || len(r.Voters) != 2 || len(r.Absent) != 1 || r.Complete() {
		t.Errorf("%+v, %v", r, err)
	}
}

// Data that are known to be wrong are refused.
func TestWrongData(t *testing.T) {
	m1 := founding(t, "m1").Self
	alarm, err := (&requestpb.InternalRaftRequest{Divergence: &requestpb.DivergenceRequest{Member: uint64(m1), Until: 2}}).MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	named := &raftpb.Entry{Term: new(uint64(2)), Type: raftpb.EntryNormal.Enum(), Data: alarm}
	changed := stopped(t, m1, 1, put(t, 2, "v"))
	data, err := os.ReadFile(changed.Data())
	if err != nil {
		t.Fatal(err)
	}
	other := bytes.ReplaceAll(data, []byte("http://127.0.0.3:1"), []byte("http://127.0.0.9:1"))
	if err := os.WriteFile(changed.Data(), other, 0o600); err != nil || bytes.Equal(data, other) {
		t.Fatalf("the data file was not changed: %v", err)
	}
	for want, d := range map[string]datadir.Dir{"alarm CORRUPT": stopped(t, m1, 1, put(t, 2, "v"), named), "have changed": changed} {
		_, _, err := export(t, d)
		wantRefusal(t, err, want)
	}
}

// A damaged WAL is refused.
func TestDamagedWAL(t *testing.T) {
	d := stopped(t, founding(t, "m1").Self, 1, put(t, 2, "a"), put(t, 2, strings.Repeat("x", 2000)))
	files, _ := filepath.Glob(filepath.Join(d.WALDir(), "*.wal"))
	data, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatal(err)
	}
	data[1500] ^= 1
	if err := os.WriteFile(files[0], data, 0o600); err != nil {
		t.Fatal(err)
	}
	_, _, err = export(t, d)
	if err == nil || !strings.Contains(err.Error(), "snapshot restore") || !strings.Contains(err.Error(), files[0]) {
		t.Error(err)
	}
}

func TestInterrupted(t *testing.T) {
	d := stopped(t, founding(t, "m1").Self, 1, put(t, 2, "v"))
	ctx, interrupt := context.WithCancelCause(t.Context())
	interrupt(errors.New("received signal interrupt"))
	_, err := Export(ctx, []datadir.Dir{d}, filepath.Join(t.TempDir(), "db"))
	wantRefusal(t, err, "received signal")
}

// A running member keeps others from reading its data.
func TestSourceInUse(t *testing.T) {
	d := stopped(t, founding(t, "m1").Self, 1, put(t, 2, "v"))
	defer must.Get(d.Lock())(t).Close()
	_, _, err := export(t, d)
	wantRefusal(t, err, "in use by another process")
}
