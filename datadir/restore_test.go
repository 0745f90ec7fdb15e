package datadir_test

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/memberpb"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/lease"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/wal"
)

const threeMembers = "a=http://a:1,b=http://b:1,c=http://c:1"

// source creates a data file with keys, a lease, an alarm and members, and returns its name.
func source(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "db")
	m, err := apply.Open(path, apply.Options{})
	if err != nil {
		t.Fatal(err)
	}
	old := []member.Member{{ID: 1, PeerURLs: []string{"http://old:1"}}, {ID: 2, PeerURLs: []string{"http://old:2"}}}
	if err := m.Found(1, 1, old, false); err != nil {
		t.Fatal(err)
	}
	for i, r := range []*requestpb.InternalRaftRequest{
		{LeaseGrant: &rpcpb.LeaseGrantRequest{ID: 7, TTL: 100}},
		{Put: &rpcpb.PutRequest{Key: []byte("k"), Value: []byte("v1")}},
		{Put: &rpcpb.PutRequest{Key: []byte("k"), Value: []byte("v2"), Lease: 7}},
		{Alarm: &rpcpb.AlarmRequest{Action: rpcpb.AlarmRequest_ACTIVATE, MemberID: 1, Alarm: rpcpb.AlarmType_NOSPACE}},
		{Alarm: &rpcpb.AlarmRequest{Action: rpcpb.AlarmRequest_ACTIVATE, MemberID: 2, Alarm: rpcpb.AlarmType_CORRUPT}},
	} {
		apply1(t, m, uint64(i+2), r)
	}
	if err := errors.Join(m.Commit(true), m.Close()); err != nil {
		t.Fatal(err)
	}
	return path
}

func apply1(t *testing.T, m *apply.Machine, index uint64, r *requestpb.InternalRaftRequest) {
	t.Helper()
	data, err := r.MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	term := uint64(9)
	if _, res := m.Apply(&raftpb.Entry{Index: &index, Term: &term, Data: data}, nil); res.Err != nil {
		t.Fatal(res.Err)
	}
	m.Publish()
}

func versionAt(rev int64) *memberpb.ClusterVersionSetRequest {
	return &memberpb.ClusterVersionSetRequest{Ver: "3.7.0", Revision: rev}
}

func copyOf(path string) func(string) error {
	return func(to string) error {
		from, err := os.Open(path)
		if err != nil {
			return err
		}
		defer from.Close()
		f, err := os.Create(to)
		if err != nil {
			return err
		}
		_, err = io.Copy(f, from)
		return errors.Join(err, f.Close())
	}
}

func founder(t *testing.T, name, from string) datadir.New {
	t.Helper()
	n, err := datadir.ParseFounder(name, threeMembers, "token", []string{"http://" + name + ":1"})
	if err != nil {
		t.Fatal(err)
	}
	n.Fill, n.Successor = copyOf(from), true
	return n
}

// All founders of a restored cluster have the same state, which refers to nothing of the old
// cluster. The first version of the cluster raises the revision.
func TestRestore(t *testing.T) {
	from := source(t)
	var hashes []uint32
	for _, name := range []string{"a", "b", "c"} {
		d := datadir.Dir{Root: filepath.Join(t.TempDir(), "new", "data")}
		n := founder(t, name, from)
		if err := d.Restore(n, datadir.Options{}); err != nil {
			t.Fatal(err)
		}
		log, rec, err := wal.Open(vfs.OS(), d.WALDir(), wal.Options{})
		if err != nil {
			t.Fatal(err)
		}
		if err := log.Close(); err != nil {
			t.Error(err)
		}
		if rec.Meta.MemberID != uint64(n.Self) || rec.Meta.ClusterID != uint64(n.Cluster) || rec.Start != (wal.Position{Index: 1, Term: 1}) {
			t.Errorf("the WAL has %+v", rec)
		}
		m, err := apply.Open(d.Data(), apply.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()
		if pos := m.Position(); pos.Index != 1 || pos.Term != 1 || len(m.Members.Members()) != 3 || m.Members.Get(1) != nil {
			t.Errorf("%s is at %+v with %v", name, pos, m.Members.Members())
		}
		if l, ok := m.Leases.Get(7); !ok || l.TTL != 100 || !m.Leases.Attached(lease.ID(7), []byte("k")) {
			t.Errorf("the lease is %+v", l)
		}
		if got := m.Alarms.List(); len(got) != 1 || got[0].Type != rpcpb.AlarmType_CORRUPT {
			t.Errorf("alarms %v", got)
		}
		h, err := m.Backend.Hash(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		hashes = append(hashes, h)

		was := m.KV.Revision()
		version := &requestpb.InternalRaftRequest{ClusterVersionSet: versionAt(was + 5_000_000_000_000)}
		apply1(t, m, 2, version)
		if got := m.KV.Revision(); got != was+5_000_000_000_000 || m.KV.CompactedRevision() != got {
			t.Errorf("revision %d and compacted revision %d after %d", got, m.KV.CompactedRevision(), was)
		}
		version.ClusterVersionSet = versionAt(was + 6_000_000_000_000)
		apply1(t, m, 3, version)
		if got := m.KV.Revision(); got != was+5_000_000_000_000 {
			t.Errorf("the second version has raised the revision to %d", got)
		}
	}
	if hashes[0] != hashes[1] || hashes[0] != hashes[2] {
		t.Errorf("the founders differ: %x", hashes)
	}
}

// If the disk fails at any point, there is no member, no server starts, and the next attempt
// succeeds.
func TestRestoreCutShort(t *testing.T) {
	testenv.SkipLong(t)
	from := source(t)
	for after := range 40 {
		plan := new(simfs.Plan)
		hits := plan.Add(simfs.Fault{Op: simfs.OpCreate | simfs.OpWrite | simfs.OpSync | simfs.OpSyncDir | simfs.OpRename | simfs.OpPreallocate, After: after, Err: syscall.ENOSPC})
		parent := filepath.Join(t.TempDir(), "new")
		d := datadir.Dir{Root: filepath.Join(parent, "data"), WAL: t.TempDir(), FS: simfs.WithFaults(vfs.OS(), plan)}
		found := filepath.Join(d.WAL, "lost+found")
		if err := os.Mkdir(found, 0o700); err != nil {
			t.Fatal(err)
		}
		err := d.Restore(founder(t, "a", from), datadir.Options{})
		if hits() == 0 {
			if after < 3 || err != nil {
				t.Errorf("%d operations: %v", after, err)
			}
			return
		}
		if !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("after %d operations: %v", after, err)
		}
		if _, err := os.Stat(parent); err == nil {
			t.Fatalf("after %d operations, %s is left", after, parent)
		}
		if _, err := os.Stat(found); err != nil {
			t.Fatal(err)
		}
		plan.Clear()
		if err := d.Restore(founder(t, "a", from), datadir.Options{}); err != nil {
			t.Fatalf("again after %d operations: %v", after, err)
		}
	}
}

// Two members are created at the same time with the same directory for the WAL. The second one to finish
// fails, and does not delete the WAL of the first one.
func TestRestoreWithWALOfAnother(t *testing.T) {
	from, walDir := source(t), t.TempDir()
	first, second := datadir.Dir{Root: t.TempDir(), WAL: walDir}, datadir.Dir{Root: t.TempDir(), WAL: walDir}
	n := founder(t, "b", from)
	n.Fill = func(path string) error {
		return errors.Join(first.Restore(founder(t, "a", from), datadir.Options{}), copyOf(from)(path))
	}
	if err := second.Restore(n, datadir.Options{}); !errors.Is(err, wal.ErrExists) {
		t.Error(err)
	}
	rec, err := wal.Read(vfs.OS(), walDir)
	if err != nil || rec.Meta.MemberID != uint64(founder(t, "a", from).Self) {
		t.Errorf("the WAL of the first member: %+v, %v", rec, err)
	}
}

// What a crash leaves is recognised: a server refuses it, and Restore replaces it.
func TestRestoreAfterCrash(t *testing.T) {
	d := datadir.Dir{Root: t.TempDir()}
	half := filepath.Join(d.Root, "member.new", "snap")
	if err := os.MkdirAll(half, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(half, "db"), []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := d.Make(); err == nil || !strings.Contains(err.Error(), "restore it again") {
		t.Error(err)
	}
	if err := d.Restore(founder(t, "a", source(t)), datadir.Options{}); err != nil {
		t.Fatal(err)
	}
	if err := d.Make(); err != nil {
		t.Error(err)
	}
}

func TestRestoreRefuses(t *testing.T) {
	from := source(t)
	used := t.TempDir()
	if err := os.WriteFile(filepath.Join(used, "precious"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	bad := filepath.Join(t.TempDir(), "bad")
	if err := os.WriteFile(bad, make([]byte, 1<<16), 0o600); err != nil {
		t.Fatal(err)
	}
	for want, c := range map[string]struct {
		dir  datadir.Dir
		from string
	}{
		"contains precious":   {datadir.Dir{Root: used}, from},
		"is not empty":        {datadir.Dir{Root: t.TempDir(), WAL: used}, from},
		"no valid meta page":  {datadir.Dir{Root: t.TempDir()}, bad},
		"no such file":        {datadir.Dir{Root: t.TempDir()}, filepath.Join(used, "missing")},
		"cannot read the dat": {datadir.Dir{Root: bad}, from},
	} {
		err := c.dir.Restore(founder(t, "a", c.from), datadir.Options{})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error is %v, want one with %q", err, want)
		}
		if files, err := os.ReadDir(c.dir.Root); err == nil && c.dir.Root != used && len(files) > 0 {
			t.Errorf("%s: files remain: %v", want, files)
		}
	}
}

// A data file with keys and without a WAL of ours is not replaced, even if it is at the first position.
// etcdutl leaves such a directory when it restores a snapshot.
func TestForeignDirectory(t *testing.T) {
	d := datadir.Dir{Root: t.TempDir()}
	if err := d.Restore(founder(t, "a", source(t)), datadir.Options{}); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(d.WALDir()); err != nil {
		t.Fatal(err)
	}
	if err := d.Make(); err != nil {
		t.Fatal(err)
	}
	empty := founder(t, "a", "")
	empty.Fill = nil
	if _, err := d.Create(empty, datadir.Options{}); err == nil || !strings.Contains(err.Error(), "there is no WAL") {
		t.Error(err)
	}
}

// Up to release 0.9.0, coordd recover renamed the old member, and then the new one. A member must not start empty
// beside the old files, neither after a crash between those steps, nor if somebody has deleted the new member.
func TestOldFilesOfRecover(t *testing.T) {
	for want, dirs := range map[string][]string{
		"was interrupted: rename": {"member.old", "member.new"},
		"only outdated files":     {"member.old"},
	} {
		d := datadir.Dir{Root: t.TempDir()}
		for _, name := range dirs {
			must.OK(t, os.Mkdir(filepath.Join(d.Root, name), 0o700))
		}
		if err := d.Make(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", dirs, err, want)
		}
		must.OK(t, os.Rename(d.Old(), d.Member()), d.Make(), d.Clean())
		if _, err := os.Stat(d.Member() + ".new"); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: the incomplete member is left: %v", dirs, err)
		}
	}
}
