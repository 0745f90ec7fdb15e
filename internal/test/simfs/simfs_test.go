package simfs

import (
	"bytes"
	"errors"
	"io/fs"
	"math/rand/v2"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/pkg/vfs"
)

func write(t testing.TB, f vfs.File, off int64, s string) {
	t.Helper()
	n, err := f.WriteAt([]byte(s), off)
	if err != nil || n != len(s) {
		t.Fatalf("wrote %d bytes of %d: %v", n, len(s), err)
	}
}

// content returns the content of a file, or "-" if it is missing.
func content(t testing.TB, fsys vfs.FS, name string) string {
	t.Helper()
	f, err := fsys.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return "-"
	}
	must.OK(t, err)
	size, err := f.Size()
	must.OK(t, err)
	b := make([]byte, size)
	if n, err := f.ReadAt(b, 0); n != len(b) {
		t.Fatal(err)
	}
	must.OK(t, f.Close())
	return string(b)
}

func file(t testing.TB, fsys vfs.FS, name, s string, sync bool) vfs.File {
	t.Helper()
	f, err := fsys.Create(name)
	must.OK(t, err)
	write(t, f, 0, s)
	if sync {
		must.OK(t, f.Sync())
	}
	return f
}

func second[T any](_ T, err error) error { return err }

// Without a random source, a power cut keeps what was synced, and nothing else.
func TestCrashKeepsWhatWasSynced(t *testing.T) {
	m := NewMem()
	must.OK(t, m.MkdirAll("d/sub"))
	must.OK(t, m.SyncDir("."))
	f := file(t, m, "d/f", "synced", true)
	must.OK(t, m.SyncDir("d"))
	write(t, f, 0, "SYN")
	write(t, f, 6, " and more")
	file(t, m, "d/new", "new", true)
	file(t, m, "d/sub/deep", "deep", true)
	must.OK(t, m.Rename("d/f", "d/g"))
	c := m.Crash(nil)
	for name, want := range map[string]string{"d/f": "synced", "d/g": "-", "d/new": "-", "d/sub/deep": "-"} {
		if got := content(t, c, name); got != want {
			t.Errorf("%s has %q, want %q", name, got, want)
		}
	}
	k := m.Kill()
	for name, want := range map[string]string{"d/f": "-", "d/g": "SYNced and more", "d/new": "new", "d/sub/deep": "deep"} {
		if got := content(t, k, name); got != want {
			t.Errorf("after kill: %s has %q, want %q", name, got, want)
		}
	}
	// Data that was not durable before the kill is not durable after it.
	if got := content(t, k.Crash(nil), "d/f"); got != "synced" {
		t.Errorf("after kill and power cut: %q", got)
	}
	must.OK(t, f.Sync())
	must.OK(t, m.SyncDir("d"))
	if got := content(t, m.Crash(nil), "d/g"); got != "SYNced and more" {
		t.Errorf("after sync: %q", got)
	}
	if got := content(t, m.Crash(nil), "d/sub/deep"); got != "-" {
		t.Errorf("file in a directory never synced: %q", got)
	}
}

// Over many power cuts, each legal state occurs, and no other. The same seed gives the same disk.
func TestCrashChoices(t *testing.T) {
	m := NewMem()
	sector := func(c string) string { return strings.Repeat(c, vfs.SectorSize) }
	f := file(t, m, "f", sector("a")+sector("a"), true)
	must.OK(t, m.SyncDir("."))
	write(t, f, vfs.SectorSize/2, sector("b")) // half of each sector
	write(t, f, vfs.SectorSize, sector("c"))
	must.OK(t, f.Truncate(3*vfs.SectorSize))
	must.OK(t, m.Rename("f", "g"))
	file(t, m, "h", "", false)
	half := vfs.SectorSize / 2
	first := map[string]bool{sector("a"): true, sector("a")[:half] + sector("b")[:half]: true}
	last := map[string]bool{sector("a"): true, sector("b")[:half] + sector("a")[:half]: true, sector("c"): true}
	seen := map[string]bool{}
	for seed := range uint64(300) {
		c := m.Crash(rand.New(rand.NewPCG(seed, 0)))
		again := m.Crash(rand.New(rand.NewPCG(seed, 0)))
		names, _ := c.List(".")
		one, two := content(t, c, "f"), content(t, c, "g")
		if one != content(t, again, "f") || two != content(t, again, "g") {
			t.Fatal("the same seed gave another disk")
		}
		if (one == "-") == (two == "-") {
			t.Fatalf("a rename was not atomic: %v", names)
		}
		got := max(one, two)
		if n := len(got); n != 2*vfs.SectorSize && n != 3*vfs.SectorSize {
			t.Fatalf("%d bytes", n)
		}
		if !first[got[:vfs.SectorSize]] || !last[got[vfs.SectorSize:2*vfs.SectorSize]] {
			t.Fatalf("impossible content %q", got)
		}
		seen[strings.Join(names, " ")] = true
		seen["first "+got[vfs.SectorSize-1:vfs.SectorSize]] = true
		seen["second "+got[vfs.SectorSize:vfs.SectorSize+1]] = true
	}
	for _, want := range []string{"f", "g", "f h", "g h", "first a", "first b", "second a", "second b", "second c"} {
		if !seen[want] {
			t.Errorf("never seen: %s", want)
		}
	}
}

func TestFaults(t *testing.T) {
	m, plan := NewMem(), &Plan{}
	fsys := WithFaults(m, plan)
	f := file(t, fsys, "log.1", strings.Repeat("-", 4*vfs.SectorSize), true)
	other := file(t, fsys, "other", "o", true)

	hits := plan.Add(Fault{Op: OpSync, Path: "log.*", After: 1, Times: 2, Err: syscall.EIO})
	for i, want := range []error{nil, syscall.EIO, syscall.EIO, nil} {
		must.OK(t, other.Sync())
		if err := f.Sync(); !errors.Is(err, want) {
			t.Errorf("sync %d: %v, want %v", i, err, want)
		}
	}
	if hits() != 2 {
		t.Errorf("%d hits", hits())
	}

	plan.Add(Fault{Op: OpWrite, Times: 1, Err: syscall.ENOSPC, Short: 3})
	if n, err := f.WriteAt([]byte("short"), 0); n != 3 || !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("short write: %d, %v", n, err)
	}
	if got := content(t, m, "log.1")[:6]; got != "sho---" {
		t.Errorf("short write left %q", got)
	}
	plan.Add(Fault{Op: OpWrite, Times: 1, Err: syscall.EIO, Torn: func(s int) bool { return s != 1 }})
	if _, err := f.WriteAt(bytes.Repeat([]byte("t"), 2*vfs.SectorSize), vfs.SectorSize+100); !errors.Is(err, syscall.EIO) {
		t.Errorf("torn write: %v", err)
	}
	want := "sho" + strings.Repeat("-", vfs.SectorSize+97) + strings.Repeat("t", vfs.SectorSize-100) +
		strings.Repeat("-", vfs.SectorSize) + strings.Repeat("t", 100) + strings.Repeat("-", vfs.SectorSize-100)
	if got := content(t, m, "log.1"); got != want {
		t.Errorf("torn write left %q", got)
	}

	plan.Add(Fault{Op: OpRead, FlipBits: []int64{0, 8*2 + 1}})
	if got := content(t, fsys, "log.1")[:3]; got != "rhm" || content(t, m, "log.1")[:3] != "sho" {
		t.Errorf("flipped bits read %q", got)
	}
	plan.Clear()
	plan.Add(Fault{Op: OpAny, Err: syscall.EROFS})
	for name, err := range map[string]error{
		"open": second(fsys.Open("other")), "create": second(fsys.Create("x")), "rename": fsys.Rename("other", "x"),
		"remove": fsys.Remove("other"), "list": second(fsys.List(".")), "mkdir": fsys.MkdirAll("d"), "syncdir": fsys.SyncDir("."),
		"stat": second(fsys.Stat("other")), "lock": second(fsys.Lock("l")), "truncate": f.Truncate(0), "preallocate": f.Preallocate(1), "close": f.Close(),
	} {
		if !errors.Is(err, syscall.EROFS) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if names, _ := m.List("."); strings.Join(names, " ") != "log.1 other" {
		t.Errorf("files are %v", names)
	}
	plan.Clear()
	if err := f.Close(); !errors.Is(err, fs.ErrClosed) {
		t.Errorf("a planned failure of Close must still close: %v", err)
	}
}

// TestConcurrentUse is for the race detector.
func TestConcurrentUse(t *testing.T) {
	m, plan := NewMem(), &Plan{}
	fsys := WithFaults(m, plan)
	f := file(t, fsys, "f", "x", true)
	var wg sync.WaitGroup
	for i := range 4 {
		wg.Go(func() {
			for j := range 50 {
				if _, err := f.WriteAt([]byte{byte(i)}, int64(j)); err != nil {
					t.Error(err)
				}
				hits := plan.Add(Fault{Op: OpSync, Path: "nothing"})
				if err := errors.Join(f.Sync(), fsys.SyncDir(".")); err != nil || hits() != 0 {
					t.Error(err)
				}
				m.Crash(rand.New(rand.NewPCG(uint64(i), uint64(j))))
				m.Kill()
			}
		})
	}
	wg.Wait()
}

// WriteSync also makes earlier writes of the same handle durable.
func TestWriteSyncSurvivesCrash(t *testing.T) {
	m := NewMem()
	f := file(t, m, "/f", "before", false)
	must.OK(t, m.SyncDir("/"))
	must.Get(f.WriteSync([]byte("durable"), 4096))(t)
	write(t, f, 0, "behind")
	if got := content(t, m.Crash(nil), "/f"); got[:6] != "before" || got[4096:] != "durable" {
		t.Errorf("after a crash the file begins with %q and has %d bytes", got[:6], len(got))
	}
}
