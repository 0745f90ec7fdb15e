package snapshot

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/testenv"
)

// save creates a snapshot with n keys and returns its name.
func save(t *testing.T, n int) string {
	t.Helper()
	dir := t.TempDir()
	m, err := apply.Open(filepath.Join(dir, "db"), apply.Options{})
	if err != nil {
		t.Fatal(err)
	}
	term := uint64(1)
	for i := range uint64(n) {
		r := &requestpb.InternalRaftRequest{Put: &rpcpb.PutRequest{Key: fmt.Appendf(nil, "key%d", i), Value: []byte("value")}}
		data, err := r.MarshalVT()
		if err != nil {
			t.Fatal(err)
		}
		index := i + 1
		if _, res := m.Apply(&raftpb.Entry{Index: &index, Term: &term, Data: data}, nil); res.Err != nil {
			t.Fatal(res.Err)
		}
	}
	m.Publish()
	if err := m.Commit(true); err != nil {
		t.Fatal(err)
	}
	image, err := m.Backend.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "backup.db")
	err = Write(path, func(w io.Writer) error { return WriteSum(w, image) })
	if err := errors.Join(err, image.Close(), m.Close()); err != nil {
		t.Fatal(err)
	}
	return path
}

func restoring(path, dir string) Restoring {
	return Restoring{Path: path, Dir: datadir.Dir{Root: dir}, Name: "a", PeerURLs: []string{"http://a:1"}, Cluster: "a=http://a:1", Token: "t"}
}

// Reading a file never changes it.
func TestFileIsNotChanged(t *testing.T) {
	path := save(t, 1000)
	before, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(path, 0o400); err != nil {
		t.Fatal(err)
	}
	f, err := Open(path, time.Second)
	if err != nil {
		t.Fatal(err)
	}
	again, err := Open(path, time.Millisecond) // several readers at a time
	if err != nil {
		t.Fatal(err)
	}
	st, err := f.Status(t.Context())
	if err != nil || st.TotalKey != 1000 || st.Revision != 1001 || st.TotalSize != int64(len(before)-32) || st.Version == "" {
		t.Errorf("%+v, %v", st, err)
	}
	if h, err := f.HashKV(t.Context(), 0); err != nil || h.Rev != 1001 || h.Sum == 0 {
		t.Errorf("%+v, %v", h, err)
	}
	if err := errors.Join(f.Check(t.Context()), again.Close(), f.Close()); err != nil {
		t.Error(err)
	}
	if after, err := os.ReadFile(path); err != nil || !bytes.Equal(before, after) {
		t.Errorf("the file has changed: %v", err)
	}
}

// A compressed snapshot is not called damaged.
func TestCompressed(t *testing.T) {
	path := save(t, 10)
	data, err := os.ReadFile(path)
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, failed := w.Write(data)
	if err := errors.Join(err, failed, w.Close(), os.WriteFile(path, append(packed.Bytes(), make([]byte, sector-packed.Len()%sector)...), 0o600)); err != nil {
		t.Fatal(err)
	}
	_, opened := Open(path, time.Second)
	_, restored := Restore(t.Context(), restoring(path, filepath.Join(t.TempDir(), "new")))
	for _, err := range []error{Verify(t.Context(), path, nil), opened, restored} {
		if err == nil || !strings.Contains(err.Error(), "decompress it with gzip") {
			t.Error(err)
		}
	}
}

func TestDeviceIsNoSnapshot(t *testing.T) {
	_, opened := Open(os.DevNull, time.Second)
	for _, err := range []error{Verify(t.Context(), os.DevNull, nil), opened} {
		if err == nil || !strings.Contains(err.Error(), "name the file of a snapshot") {
			t.Error(err)
		}
	}
}

// A flipped bit at any place of a snapshot is found, and such a snapshot is not restored.
func TestDamage(t *testing.T) {
	testenv.SkipLong(t)
	path := save(t, 300)
	good, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	rnd := rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 0))
	for range 50 {
		bad := bytes.Clone(good)
		bit := rnd.IntN(8 * len(bad))
		bad[bit/8] ^= 1 << (bit % 8)
		if err := os.WriteFile(path, bad, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := Verify(t.Context(), path, nil); err == nil || !strings.Contains(err.Error(), "expected sha256") {
			t.Errorf("bit %d: %v", bit, err)
		}
		if f, err := Open(path, time.Second); err == nil { // must not panic, whatever it returns
			_ = f.Check(t.Context())
			_, _ = f.Status(context.Background())
			if err := f.Close(); err != nil {
				t.Error(err)
			}
		}
		dir := filepath.Join(t.TempDir(), "new")
		if _, err := Restore(t.Context(), restoring(path, dir)); err == nil {
			t.Errorf("bit %d: a damaged snapshot was restored", bit)
		}
		if _, err := os.Stat(filepath.Join(dir, "member")); err == nil {
			t.Errorf("bit %d: there is a member", bit)
		}
	}
	for _, size := range []int{0, 32, 512, 5000, len(good) - 4096, len(good) - 32, len(good) - 1} {
		if err := os.WriteFile(path, good[:size], 0o600); err != nil {
			t.Fatal(err)
		}
		if err := Verify(t.Context(), path, nil); err == nil {
			t.Errorf("a part of %d bytes was accepted", size)
		}
	}
}

// A snapshot that cannot be restored is named, with advice for snapshots. It leaves nothing, so that another one can be
// restored to the same place.
func TestFailedRestoreLeavesNothing(t *testing.T) {
	testenv.SkipLong(t)
	path := save(t, 300)
	good, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	flipped := bytes.Clone(good)
	flipped[9000]++
	for name, c := range map[string]struct {
		data    []byte
		noSum   bool
		problem string
	}{
		"empty":              {nil, false, "it is empty; use another"},
		"cut":                {good[:5000], false, "cut off"},
		"cut between pages":  {good[:8192], false, "cut off"},
		"cut without sum":    {good[:8192], true, "cut off"},
		"cut after data":     {good[:len(good)-32], false, ErrNoChecksum.Error()},
		"cut in checksum":    {good[:len(good)-1], false, "incomplete"},
		"damaged":            {flipped, false, "is damaged"},
		"not a snapshot":     {bytes.Repeat([]byte("text\n"), 2000), false, "not a data file"},
		"not a snapshot, 32": {bytes.Repeat([]byte("0123456789abcdef"), 2+32), false, "is damaged"},
	} {
		bad, parent := filepath.Join(t.TempDir(), "bad.db"), filepath.Join(t.TempDir(), "new")
		if err := os.WriteFile(bad, c.data, 0o600); err != nil {
			t.Fatal(err)
		}
		r := restoring(bad, filepath.Join(parent, "data"))
		r.Dir.WAL, r.NoSum = filepath.Join(parent, "wal"), c.noSum
		_, err := Restore(t.Context(), r)
		if err == nil || !strings.Contains(err.Error(), c.problem) || !strings.Contains(err.Error(), bad) || strings.Contains(err.Error(), "remove this member") {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := os.Stat(parent); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: %s is left", name, parent)
		}
		r.Path, r.NoSum = path, false
		if _, err := Restore(t.Context(), r); err != nil {
			t.Errorf("%s: the next attempt: %v", name, err)
		}
	}
}

// An interrupted restore leaves nothing, also with Force, which must not take the interruption for damage.
func TestInterruptedRestore(t *testing.T) {
	testenv.SkipLong(t)
	dir := filepath.Join(t.TempDir(), "data")
	ctx, cancel := context.WithCancel(t.Context())
	r := restoring(save(t, 30_000), dir)
	r.Progress, r.Force = func(_, _ int64) { cancel() }, func(damage error) { t.Error(damage) }
	if _, err := Restore(ctx, r); !errors.Is(err, context.Canceled) {
		t.Errorf("the restore returns %v", err)
	}
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("%s is left", dir)
	}
	if _, err := Restore(t.Context(), r); err != nil {
		t.Errorf("the next attempt: %v", err)
	}
}

// The data file of a member that runs is not copied: the copy would be a mixture of old and new pages.
func TestFileInUse(t *testing.T) {
	testenv.SkipLong(t)
	path := filepath.Join(t.TempDir(), "db")
	m, err := apply.Open(path, apply.Options{})
	if err != nil {
		t.Fatal(err)
	}
	r := restoring(path, t.TempDir())
	r.NoSum = true
	if _, err := Restore(t.Context(), r); err == nil || !strings.Contains(err.Error(), "in use") {
		t.Error(err)
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := Restore(t.Context(), r); err != nil {
		t.Error(err)
	}
}

// Only the owner can read the data file of a restored member, also if it is moved to another directory.
func TestRestoredFileIsPrivate(t *testing.T) {
	dir := t.TempDir()
	if _, err := Restore(t.Context(), restoring(save(t, 1), dir)); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(datadir.Dir{Root: dir}.Data())
	if err != nil {
		t.Fatal(err)
	}
	if mode := info.Mode().Perm(); mode != 0o600 {
		t.Errorf("the data file has the mode %o", mode)
	}
}

// The ids of a restored cluster differ from those of all clusters that begin with other data or revisions.
func TestNewIDs(t *testing.T) {
	one, two := save(t, 1), save(t, 2)
	seen := map[uint64]bool{}
	for _, path := range []string{one, two, one} {
		made, err := Restore(t.Context(), restoring(path, t.TempDir()))
		if err != nil {
			t.Fatal(err)
		}
		seen[uint64(made.Cluster)] = true
	}
	if len(seen) != 2 {
		t.Errorf("two snapshots have led to %d clusters", len(seen))
	}
	r := restoring(one, t.TempDir())
	r.KeepRevisions = true
	if made, err := Restore(t.Context(), r); err != nil || seen[uint64(made.Cluster)] {
		t.Errorf("with the old revisions: %+v, %v", made, err)
	}
}
