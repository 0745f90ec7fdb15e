package snapshot

import (
	"bytes"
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
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/mvcc/backend"
)

// history returns the bytes of a data file with n changes of 50 keys, of which many have a lease. A file
// for etcd has no checksum of its contents.
func history(t *testing.T, n, valueBytes int, forEtcd bool) []byte {
	path, o := filepath.Join(t.TempDir(), "db"), backend.Options{NoSync: true}
	m, err := apply.Open(path, apply.Options{Backend: o})
	must.OK(t, err)
	term := uint64(1)
	for index := uint64(1); index <= uint64(n); index++ {
		key, value := fmt.Appendf(nil, "key%d", index%50), bytes.Repeat([]byte("v"), valueBytes)
		r := &requestpb.InternalRaftRequest{Put: &rpcpb.PutRequest{Key: key, Value: value, Lease: int64(index % 2)}}
		switch {
		case index == 1:
			r = &requestpb.InternalRaftRequest{LeaseGrant: &rpcpb.LeaseGrantRequest{ID: 1, TTL: 100}}
		case index%7 == 0:
			r = &requestpb.InternalRaftRequest{DeleteRange: &rpcpb.DeleteRangeRequest{Key: key}}
		}
		data, err := r.MarshalVT()
		must.OK(t, err)
		_, res := m.Apply(&raftpb.Entry{Index: &index, Term: &term, Data: data}, nil)
		must.OK(t, res.Err)
	}
	m.Publish()
	must.OK(t, errors.Join(m.Commit(true), m.Close()))
	if forEtcd {
		must.OK(t, backend.ToEtcd(path, "3.6.0", o))
	}
	b, err := backend.Open(path, backend.Options{ReadOnly: true})
	must.OK(t, err)
	size, _ := b.Size()
	data, err := os.ReadFile(path)
	must.OK(t, errors.Join(err, b.Close()))
	return data[:size]
}

// withSum creates a snapshot whose SHA-256 matches data.
func withSum(t *testing.T, data []byte) string {
	path := filepath.Join(t.TempDir(), "backup.db")
	must.OK(t, Write(path, func(w io.Writer) error { return WriteSum(w, bytes.NewReader(data)) }))
	return path
}

// Check reads the rows once. It still finds whatever a comparison of the index with all rows finds.
func TestCheckAgainstComparison(t *testing.T) {
	testenv.SkipLong(t)
	good, path := history(t, 80, 1, true), filepath.Join(t.TempDir(), "db")
	rng := rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 0))
	var rows []int
	for at := range good {
		if bytes.HasPrefix(good[at:], []byte("key")) && good[at-2] == '\n' {
			rows = append(rows, at-20) // the key of the row begins here
		}
	}
	found := 0
	for range testenv.SeedsUntil(t, 1500, "a row that contradicts its revision", func() bool { return found > 0 }) {
		data := bytes.Clone(good)
		at := rows[rng.IntN(len(rows))] + rng.IntN(36)
		data[at] ^= 1 << rng.IntN(8)
		must.OK(t, os.WriteFile(path, data, 0o600))
		f, err := Open(path, time.Second)
		if err != nil {
			continue
		}
		want, got := f.m.Check(), f.Check(t.Context())
		if must.OK(t, f.Close()); want != nil && got == nil {
			t.Fatalf("offset %d: only the comparison finds this: %v", at, want)
		}
		if want != nil {
			found++
		}
	}
	for name, data := range map[string][]byte{
		"":        good,
		"lease 2": bytes.ReplaceAll(good, []byte("v\x30\x01"), []byte("v\x30\x02")),
	} {
		err := Check(t.Context(), withSum(t, data), nil)
		if (err == nil) != (name == "") || !strings.Contains(fmt.Sprint(err), name) {
			t.Errorf("%q: %v", name, err)
		}
	}
}

// A restore copies a file of many pieces while it checks them. Damage in any of them leaves no member, unless it
// is accepted.
func TestRestoreInPieces(t *testing.T) {
	testenv.SkipLong(t)
	good := history(t, 400, 10_000, false)
	if len(good) < 3<<20 {
		t.Fatalf("the file has only %d bytes", len(good))
	}
	value := bytes.Repeat([]byte("v"), 10_000)
	for _, from := range []int{-1, 0, len(good) / 2, len(good) - 1<<17} {
		data := bytes.Clone(good)
		if from >= 0 {
			data[from+bytes.Index(data[from:], value)] = 'w'
		}
		r := restoring(withSum(t, data), filepath.Join(t.TempDir(), "new"))
		r.KeepLeases = true
		var copied int64
		r.Progress = func(done, _ int64) { copied = done }
		if from >= 0 {
			if _, err := Restore(t.Context(), r); !errors.Is(err, ErrDamaged) || !errors.Is(err, backend.ErrChanged) {
				t.Fatalf("damage after offset %d: %v", from, err)
			}
			r.Force = func(error) {}
		}
		_, err := Restore(t.Context(), r)
		must.OK(t, errors.Join(err, Check(t.Context(), r.Dir.Root, nil)))
		if copied != int64(len(good)) || hashOf(t, r.Path) != hashOf(t, datadir.Dir{Root: r.Dir.Root}.Data()) {
			t.Errorf("damage after offset %d: the rows differ, or %d of %d bytes were reported", from, copied, len(good))
		}
	}
}

func hashOf(t *testing.T, path string) uint32 {
	f, err := Open(path, time.Second)
	must.OK(t, err)
	h, err := f.HashKV(t.Context(), 0)
	must.OK(t, errors.Join(err, f.Close()))
	return h.Sum
}

// A check reads a file once. A restore reads the snapshot once, and then its copy. Ending sessions takes one more pass.
func TestPasses(t *testing.T) {
	testenv.SkipLong(t)
	data := history(t, 1200, 10_000, false)
	path := withSum(t, data)
	passes := func(work func() error) float64 {
		var read [2]float64
		for i := range read {
			text, err := os.ReadFile("/proc/self/io")
			if _, failed := fmt.Sscanf(string(text), "rchar: %f", &read[i]); err != nil || failed != nil {
				t.Skip("the system does not count what is read")
			}
			if i == 0 {
				must.OK(t, work())
			}
		}
		return (read[1] - read[0]) / float64(len(data))
	}
	if n := passes(func() error { return Check(t.Context(), path, nil) }); n < 0.9 || n > 1.1 {
		t.Errorf("a check takes %.2f passes", n)
	}
	for keepLeases, limit := range map[bool]float64{true: 2.3, false: 3.7} {
		r := restoring(path, t.TempDir())
		r.KeepLeases = keepLeases
		if n := passes(func() error { _, err := Restore(t.Context(), r); return err }); n > limit {
			t.Errorf("with KeepLeases %t, a restore takes %.2f passes", keepLeases, n)
		}
	}
}
