package snap

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"pgregory.net/rapid"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/wal"
)

const testDir = "member/snap"

var testPos = wal.Position{Index: 0x1388, Term: 7}

func store(t testing.TB, fs vfs.FS) *Store {
	t.Helper()
	must.OK(t, fs.MkdirAll(filepath.Dir(testDir)))
	must.OK(t, fs.SyncDir("."))
	s, err := Open(fs, testDir, Options{})
	must.OK(t, err)
	return s
}

func content(size int) []byte {
	b := make([]byte, size)
	r := rand.New(rand.NewPCG(uint64(size), 0))
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return b
}

func receive(t testing.TB, s *Store, pos wal.Position, data []byte) (string, error) {
	t.Helper()
	err := s.Save(t.Context(), Header{pos, int64(len(data))}, bytes.NewReader(data))
	if err == nil {
		s.Done(pos.Index)
	}
	return s.path(pos.Index), err
}

func keepNone(uint64) bool { return false }

func read(t testing.TB, fs vfs.FS, name string) []byte {
	t.Helper()
	f, err := fs.Open(name)
	must.OK(t, err)
	size, err := f.Size()
	must.OK(t, err)
	b := make([]byte, size)
	_, err = f.ReadAt(b, 0)
	must.OK(t, errors.Join(err, f.Close()))
	return b
}

func names(t testing.TB, fs vfs.FS) string {
	t.Helper()
	l, err := fs.List(testDir)
	must.OK(t, err)
	return strings.Join(l, " ")
}

func TestReceiveFindVerify(t *testing.T) {
	for _, size := range []int{0, 1, chunkBytes - 1, chunkBytes, chunkBytes + 1, 3*chunkBytes + 77} {
		fs := simfs.NewMem()
		s := store(t, fs)
		data := content(size)
		if _, err := s.Find(testPos); !errors.Is(err, ErrNotFound) {
			t.Fatalf("finding nothing: %v", err)
		}
		path, err := receive(t, s, testPos, data)
		must.OK(t, err)
		if path != testDir+"/0000000000001388.snap.db" {
			t.Fatalf("path is %s", path)
		}
		disk := fs.Crash(nil) // it is durable
		s = store(t, disk)
		found, err := s.Find(testPos)
		must.OK(t, err)
		must.OK(t, s.Verify(t.Context(), testPos))
		if found != path || !bytes.Equal(read(t, disk, path), data) {
			t.Fatalf("%d bytes: found %s with other content", size, found)
		}
		if _, err := s.Find(wal.Position{Index: testPos.Index, Term: 8}); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "term 8") {
			t.Fatalf("another term: %v", err)
		}
	}
}

func TestRealFiles(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "snap")
	s, err := Open(vfs.OS(), dir, Options{})
	must.OK(t, err)
	data := content(100_000)
	path, err := receive(t, s, testPos, data)
	must.OK(t, err)
	must.OK(t, s.Verify(t.Context(), testPos))
	if !bytes.Equal(read(t, vfs.OS(), path), data) {
		t.Fatal("other content")
	}
	must.OK(t, s.Remove(testPos.Index))
	must.OK(t, s.Purge(keepNone))
	if left, err := vfs.OS().List(dir); err != nil || len(left) != 0 {
		t.Fatalf("left are %v, %v", left, err)
	}
}

func TestVerifyFindsChanges(t *testing.T) {
	testenv.SkipLong(t)
	fs := simfs.NewMem()
	s := store(t, fs)
	_, err := receive(t, s, testPos, content(600))
	must.OK(t, err)
	for name, size := range map[string]int{"0000000000001388.snap.db": 600, "0000000000001388.snap.meta": metaBytes} {
		for bit := range int64(size) * 8 {
			plan := &simfs.Plan{}
			plan.Add(simfs.Fault{Op: simfs.OpRead, Path: name, FlipBits: []int64{bit}})
			s, err := Open(simfs.WithFaults(fs, plan), testDir, Options{})
			must.OK(t, err)
			if err := s.Verify(t.Context(), testPos); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "remove the snapshot") {
				t.Fatalf("bit %d of %s: %v", bit, name, err)
			}
		}
	}
	f, err := fs.OpenReadWrite(testDir + "/" + fileName(testPos.Index))
	must.OK(t, err)
	must.OK(t, f.Truncate(599))
	must.OK(t, f.Close())
	if _, err := s.Find(testPos); !errors.Is(err, ErrDamaged) {
		t.Fatalf("shorter file: %v", err)
	}
}

func TestFaults(t *testing.T) {
	for name, f := range map[string]simfs.Fault{
		"full disk":            {Op: simfs.OpPreallocate, Err: syscall.ENOSPC},
		"failed create":        {Op: simfs.OpCreate, Err: syscall.EACCES},
		"short write":          {Op: simfs.OpWrite, Path: "*.db.tmp", Err: syscall.EIO, Short: 100},
		"failed flush":         {Op: simfs.OpSync, Path: "*.db.tmp", Err: syscall.EIO},
		"failed close":         {Op: simfs.OpClose, Path: "*.db.tmp", Err: syscall.EIO},
		"description":          {Op: simfs.OpWrite, Path: "*.meta.tmp", Err: syscall.ENOSPC},
		"description's flush":  {Op: simfs.OpSync, Path: "*.meta.tmp", Err: syscall.EIO},
		"description's rename": {Op: simfs.OpRename, Path: "*.meta", Err: syscall.EIO},
		"rename":               {Op: simfs.OpRename, Path: "*.db", Err: syscall.EIO},
		"directory's flush":    {Op: simfs.OpSyncDir, Err: syscall.EIO, Times: 1},
	} {
		t.Run(name, func(t *testing.T) {
			disk, plan := simfs.NewMem(), &simfs.Plan{}
			s := store(t, simfs.WithFaults(disk, plan))
			hits := plan.Add(f)
			data := content(2000)
			if _, err := receive(t, s, testPos, data); !errors.Is(err, f.Err) || hits() == 0 || !strings.Contains(err.Error(), testDir) {
				t.Fatalf("error is %v", err)
			}
			if strings.Contains(names(t, disk), ".snap.db") {
				t.Fatalf("left behind: %s", names(t, disk))
			}
			plan.Clear()
			must.OK(t, s.Purge(keepNone))
			if left := names(t, disk); left != "" {
				t.Fatalf("left behind: %s", left)
			}
			_, err := receive(t, s, testPos, data)
			must.OK(t, err)
			must.OK(t, s.Verify(t.Context(), testPos))
		})
	}
}

// TestPowerCut cuts the power before each file operation of replacing a
// snapshot by another of the same index: whatever Find finds is whole.
func TestPowerCut(t *testing.T) {
	fs, plan := simfs.NewMem(), &simfs.Plan{}
	s := store(t, simfs.WithFaults(fs, plan))
	r := rand.New(rand.NewPCG(3, 4))
	newPos := wal.Position{Index: testPos.Index, Term: 9}
	found := map[wal.Position]int{}
	check := func(disk *simfs.Mem) {
		s := store(t, disk)
		for _, pos := range []wal.Position{testPos, newPos} {
			if _, err := s.Find(pos); err == nil {
				must.OK(t, s.Verify(t.Context(), pos))
				found[pos]++
			}
		}
		must.OK(t, s.Purge(keepNone))
		if strings.Contains(names(t, disk), tempSuffix) {
			t.Fatalf("left behind: %s", names(t, disk))
		}
	}
	plan.Add(simfs.Fault{Op: simfs.OpAny, Hook: func(simfs.Op, string) {
		for range 20 {
			check(fs.Crash(r))
		}
	}})
	_, err := receive(t, s, testPos, content(5000))
	must.OK(t, err)
	_, err = receive(t, s, newPos, content(4000))
	must.OK(t, err)
	check(fs.Crash(nil))
	if found[testPos] == 0 || found[newPos] == 0 {
		t.Fatalf("found %v", found)
	}
}

func TestPurgeAndNames(t *testing.T) {
	fs := simfs.NewMem()
	s := store(t, fs)
	for i := uint64(1); i <= 5; i++ {
		_, err := receive(t, s, wal.Position{Index: i * 1000, Term: i}, content(10))
		must.OK(t, err)
	}
	foreign, err := fs.Create(testDir + "/notes.txt")
	must.OK(t, err)
	must.OK(t, foreign.Close())
	must.OK(t, fs.Remove(s.path(5000))) // as when it was installed
	must.OK(t, s.claim(1000))
	must.OK(t, s.Purge(func(index uint64) bool { return index == 3000 }))
	must.OK(t, s.Remove(77))
	for i := uint64(1); i <= 5; i++ {
		_, err := s.Find(wal.Position{Index: i * 1000, Term: i})
		if kept := i == 1 || i == 3; kept != (err == nil) {
			t.Errorf("snapshot %d: %v", i*1000, err)
		}
	}
	s.Done(1000)
	must.OK(t, s.Purge(keepNone))
	if left := names(t, fs.Crash(nil)); left != "notes.txt" && left != "" {
		t.Fatalf("left are %s", left)
	}
	for _, bad := range []string{"", "x.snap.db", "123.snap.db", "000000000000138G.snap.db", "000000000000ABCD.snap.db", "0000000000001388.snap.db.tmp"} {
		if i, ok := parseFileName(bad); ok {
			t.Errorf("%q is the name of %d", bad, i)
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		i := rapid.Uint64().Draw(t, "index")
		if got, ok := parseFileName(fileName(i)); !ok || got != i {
			t.Fatalf("%d became %d, %v", i, got, ok)
		}
	})
}

func TestBusyAndCancel(t *testing.T) {
	fs := simfs.NewMem()
	s := store(t, fs)
	data := content(2*chunkBytes + 5)
	pr, pw := io.Pipe()
	ctx, cancel := context.WithCancelCause(t.Context())
	done := make(chan error)
	go func() { done <- s.Save(ctx, Header{testPos, int64(len(data))}, pr) }()
	_, err := pw.Write(data[:10])
	must.OK(t, err)
	if _, err := receive(t, s, testPos, data); !errors.Is(err, errBusy) {
		t.Errorf("a second one at once: %v", err)
	}
	must.OK(t, s.Purge(keepNone))
	if !strings.Contains(names(t, fs), tempSuffix) {
		t.Error("Purge removed what is being received")
	}
	why := errors.New("shutting down")
	cancel(why)
	_, err = pw.Write(data[10:chunkBytes])
	must.OK(t, err)
	if err := <-done; !errors.Is(err, why) {
		t.Errorf("canceled: %v", err)
	}
}

// A failed Save leaves nothing behind, and the index is free for another attempt.
func TestSaveFails(t *testing.T) {
	fs, data := simfs.NewMem(), content(2*chunkBytes)
	s, size := store(t, fs), int64(len(data))
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for want, err := range map[error]error{
		io.ErrUnexpectedEOF: s.Save(t.Context(), Header{testPos, size + 1}, bytes.NewReader(data)),
		ErrDamaged:          s.Save(t.Context(), Header{testPos, -1}, bytes.NewReader(data)),
		context.Canceled:    s.Save(ended, Header{testPos, size}, bytes.NewReader(data)),
	} {
		if left := names(t, fs); !errors.Is(err, want) || left != "" {
			t.Errorf("got %v, want %v; left: %s", err, want, left)
		}
	}
	path, err := receive(t, s, testPos, data)
	if must.OK(t, errors.Join(err, s.Verify(t.Context(), testPos))); !bytes.Equal(read(t, fs, path), data) {
		t.Error("other content")
	}
}
