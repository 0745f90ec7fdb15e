package interchange

import (
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/etcdutl/v3/snapshot"
	"go.uber.org/zap"

	"github.com/coordd/coordd/datadir"
	own "github.com/coordd/coordd/snapshot"
)

const peerURL = "http://localhost:2380"

// restoreOwn restores a snapshot with coordd and returns the data directory.
func restoreOwn(t *testing.T, path string, change func(r *own.Restoring)) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "coordd")
	r := own.Restoring{Path: path, Dir: datadir.Dir{Root: dir}, Name: "default", PeerURLs: []string{peerURL}, Cluster: "default=" + peerURL, Token: "t"}
	if change != nil {
		change(&r)
	}
	if _, err := own.Restore(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	return dir
}

// restoreEtcd restores a snapshot with etcdutl and returns the data directory.
func restoreEtcd(t *testing.T, path string, bump uint64) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "etcd")
	if err := snapshot.NewV3(zap.NewNop()).Restore(snapshot.RestoreConfig{
		SnapshotPath: path, Name: "default", OutputDataDir: dir, PeerURLs: []string{peerURL},
		InitialCluster: "default=" + peerURL, InitialClusterToken: "t", RevisionBump: bump, MarkCompacted: bump > 0,
	}); err != nil {
		t.Fatal(err)
	}
	return dir
}

// etcd restores and serves a snapshot of coordd, and one of a cluster that coordd has restored.
func TestFromCoordd(t *testing.T) {
	c := startCoordd(t, t.TempDir(), "")
	fill(t, c)
	c = again(t, c)
	want, file := read(t, c), save(t, c)
	compare(t, startEtcd(t, restoreEtcd(t, file, 0), password), want, true)

	c = startCoordd(t, restoreOwn(t, file, nil), password)
	want, file = read(t, c), save(t, c)
	compare(t, startEtcd(t, restoreEtcd(t, file, 0), password), want, true)
}

// coordd restores and serves a snapshot of etcd, also in the format of etcd 3.5, and from a cluster
// whose revision etcdutl has raised.
func TestFromEtcd(t *testing.T) {
	c := startEtcd(t, t.TempDir(), "")
	fill(t, c)
	c = again(t, c)
	want, file := read(t, c), save(t, c)
	compare(t, startCoordd(t, restoreOwn(t, file, nil), password), want, false)

	c = startCoordd(t, restoreOwn(t, file, func(r *own.Restoring) { r.KeepRevisions = true }), password)
	compare(t, c, want, true)

	raised := filepath.Join(restoreEtcd(t, file, 1000), "member", "snap", "db")
	want.rev += 1000
	without := func(r *own.Restoring) { r.NoSum = true }
	compare(t, startCoordd(t, restoreOwn(t, raised, without), password), want, false)

	asWrittenBy35(t, file)
	want.rev -= 1000
	compare(t, startCoordd(t, restoreOwn(t, file, without), password), want, false)
}

// asWrittenBy35 changes a snapshot to the format of etcd 3.5, which has no version. The checksum is
// wrong after that.
func asWrittenBy35(t *testing.T, path string) {
	t.Helper()
	db, err := bbolt.Open(path, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := db.Update(func(tx *bbolt.Tx) error { return tx.Bucket([]byte("meta")).Delete([]byte("storageVersion")) }); err != nil {
		t.Fatal(err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
}
