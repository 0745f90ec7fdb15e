package wal

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/pace"
	"github.com/coordd/coordd/pkg/vfs"
)

var heldOptions = Options{SegmentBytes: minSegmentBytes}

// readFrom returns the entries from an index on, as far as the index of the log has them.
func readFrom(l *Log, index uint64) (ents []*raftpb.Entry, err error) {
	for {
		s, found := l.SpanAt(index)
		if !found {
			return ents, nil
		}
		read, err := l.ReadSpan(s)
		if err != nil {
			return nil, err
		}
		ents, index = append(ents, read[index-s.First:]...), s.Last+1
	}
}

// heldFiles returns the paths of the held segments and their size.
func heldFiles(t testing.TB, fs vfs.FS) (paths []string, size int64) {
	names, err := fs.List(testDir)
	must.OK(t, err)
	for _, name := range names {
		if strings.HasSuffix(name, heldSuffix) {
			info, err := fs.Stat(filepath.Join(testDir, name))
			must.OK(t, err)
			paths, size = append(paths, filepath.Join(testDir, name)), size+info.Size
		}
	}
	return paths, size
}

// holder is a log with a plain list of the entries that it must be able to read.
type holder struct {
	t    *testing.T
	rng  *rand.Rand
	mem  *simfs.Mem
	plan *simfs.Plan
	log  *Log

	from, commit, term uint64
	want               []*raftpb.Entry   // from the index from on
	terms              map[uint64]uint64 // by index
}

func (h *holder) last() uint64 { return h.from + uint64(len(h.want)) - 1 }

func (h *holder) between(low, high uint64) uint64 { return low + h.rng.Uint64N(high-low+1) }

// append appends entries. Some replace uncommitted ones, and some records have several terms.
func (h *holder) append() {
	first := h.last() + 1
	if h.rng.IntN(5) == 0 {
		first, h.term = h.between(h.commit+1, first), h.term+1
	}
	h.want = h.want[:first-h.from]
	for i := range h.between(1, 5) {
		h.term += uint64(h.rng.IntN(12) / 11)
		h.terms[first+i] = h.term
		h.want = append(h.want, entry(first+i, h.term, h.rng.IntN(3000)))
	}
	must.OK(h.t, h.log.Append(hard(h.term, 0, h.commit), h.want[first-h.from:], true))
}

// release commits entries and releases them. The power may fail meanwhile.
func (h *holder) release() {
	h.commit = h.between(h.commit, h.last())
	if h.rng.IntN(6) == 0 {
		from := h.between(h.from, h.commit+1)
		h.from, h.want = from, h.want[from-h.from:]
	}
	if h.rng.IntN(4) == 0 {
		h.awaitPrepared()
		crashed := h.mem
		h.plan.Add(simfs.Fault{
			Op: simfs.OpRename | simfs.OpRemove | simfs.OpSyncDir, After: h.rng.IntN(6), Times: 1,
			Hook: func(simfs.Op, string) { crashed = h.mem.Crash(h.rng) },
		})
		must.OK(h.t, h.log.ReleaseHolding(h.commit, h.from))
		h.reopen(crashed)
		return
	}
	most := h.log.BytesToHold(h.commit, h.from)
	must.OK(h.t, h.log.ReleaseHolding(h.commit, h.from))
	if _, size := heldFiles(h.t, h.mem); size != h.log.HeldBytes() || size > most {
		h.t.Fatalf("%d bytes are held; the log reports %d, and has predicted %d", size, h.log.HeldBytes(), most)
	}
}

// awaitPrepared waits until the goroutine that prepares the next segment has ended.
func (h *holder) awaitPrepared() {
	if h.log.next != nil {
		h.log.next <- <-h.log.next
	}
}

func (h *holder) reset() {
	h.commit, h.term = h.last()+h.between(1, 5), h.term+1
	h.from, h.want, h.terms[h.commit] = h.commit+1, nil, h.term
	must.OK(h.t, h.log.Reset(Position{Index: h.commit, Term: h.term}, nil))
}

func (h *holder) reopen(mem *simfs.Mem) {
	must.OK(h.t, h.log.Close())
	h.mem, h.plan = mem, &simfs.Plan{}
	h.log, _ = open(h.t, simfs.WithFaults(mem, h.plan), heldOptions)
}

func (h *holder) check() error {
	got, err := readFrom(h.log, h.from)
	if err != nil || len(got) != len(h.want) {
		return fmt.Errorf("%d entries from %d on, want %d: %v", len(got), h.from, len(h.want), err)
	}
	size := int64(0)
	for i, e := range h.want {
		if g := got[i]; g.GetIndex() != e.GetIndex() || g.GetTerm() != e.GetTerm() || !bytes.Equal(g.Data, e.Data) {
			return fmt.Errorf("entry %d of term %d in place of %d of term %d", g.GetIndex(), g.GetTerm(), e.GetIndex(), e.GetTerm())
		}
		if s, _ := h.log.SpanAt(e.GetIndex()); s.First == e.GetIndex() && s.Prior != 0 && s.Prior != h.terms[s.First-1] {
			return fmt.Errorf("the term before entry %d is %d, want %d", s.First, s.Prior, h.terms[s.First-1])
		}
		size += int64(len(e.Data))
	}
	if got := h.log.BytesAfter(h.from - 1); got < size-minSegmentBytes {
		return fmt.Errorf("the entries have %d bytes, but the estimate is %d", size, got)
	}
	return nil
}

func TestHeldAgainstModel(t *testing.T) {
	testenv.SkipLong(t)
	first, reopenedHeld := testenv.SeedOr(t, 0)>>1, 0
	for round := range testenv.SeedsUntil(t, 12, "a start that finds held segments", func() bool { return reopenedHeld > 0 }) {
		seed := first + uint64(round)
		h := &holder{t: t, rng: rand.New(rand.NewPCG(seed, 1)), mem: newFS(t), plan: &simfs.Plan{}, from: 1, term: 1}
		h.log, h.terms = create(t, simfs.WithFaults(h.mem, h.plan), heldOptions), map[uint64]uint64{}
		for step := range 200 {
			switch op := h.rng.IntN(100); {
			case op < 65:
				h.append()
			case op < 92:
				h.release()
			case op < 94:
				h.reset()
			default:
				h.awaitPrepared()
				if h.reopen(h.mem.Crash(h.rng)); h.log.index.held > 0 {
					reopenedHeld++
				}
			}
			if err := h.check(); err != nil {
				t.Fatalf("seed %d, step %d: %v", seed, step, err)
			}
		}
	}
}

// withHeld returns a closed log with the entries 1 to 100, most of which are held.
func withHeld(t testing.TB, size int) *simfs.Mem {
	fs := newFS(t)
	l := create(t, fs, heldOptions)
	for i := range uint64(100) {
		must.OK(t, l.Append(nil, entries(i+1, i+1, 1, size), true))
	}
	must.OK(t, l.ReleaseHolding(100, 1))
	must.OK(t, l.Close())
	return fs
}

func TestOpenReadsNoHeldSegment(t *testing.T) {
	plan := &simfs.Plan{}
	touched := plan.Add(simfs.Fault{Op: simfs.OpAny, Path: "*" + heldSuffix})
	fs := simfs.WithFaults(withHeld(t, 1000), plan)
	offline, err := Read(fs, testDir)
	must.OK(t, err)
	l, rec := open(t, fs, heldOptions)
	if touched() != 0 || len(rec.Entries) > 16 || len(offline.Entries) != len(rec.Entries) {
		t.Errorf("%d operations on held segments, %d and %d entries", touched(), len(rec.Entries), len(offline.Entries))
	}
	if ents, err := readFrom(l, 1); len(ents) != 100 {
		t.Errorf("%d entries can be read: %v", len(ents), err)
	}
}

// Held segments that do not continue into the log are not used, and the next release deletes them.
func TestUselessHeldSegments(t *testing.T) {
	isLive := func(name string) bool { return strings.HasSuffix(name, segmentSuffix) }
	removeAll := func(fs vfs.FS, match func(string) bool) {
		names, err := fs.List(testDir)
		must.OK(t, err)
		for _, name := range names {
			if match(name) {
				must.OK(t, fs.Remove(filepath.Join(testDir, name)))
			}
		}
	}
	for name, change := range map[string]func(fs *simfs.Mem){
		"no catalog":      func(fs *simfs.Mem) { must.OK(t, fs.Remove(filepath.Join(testDir, catalogName))) },
		"damaged catalog": func(fs *simfs.Mem) { writeFile(t, fs, catalogName, []byte("0 {}")) },
		"the newest is missing": func(fs *simfs.Mem) {
			paths, _ := heldFiles(t, fs)
			must.OK(t, fs.Remove(paths[len(paths)-1]))
		},
		"a new log": func(fs *simfs.Mem) {
			removeAll(fs, isLive)
			must.OK(t, create(t, fs, heldOptions).Close())
		},
		"another log with the same positions": func(fs *simfs.Mem) {
			removeAll(fs, isLive)
			other := withHeld(t, 1001)
			names, err := other.List(testDir)
			must.OK(t, err)
			for _, name := range names {
				if isLive(name) {
					writeFile(t, fs, name, readFile(t, other, name))
				}
			}
		},
	} {
		fs := withHeld(t, 1000)
		change(fs)
		l, _ := open(t, fs, heldOptions)
		_, size := heldFiles(t, fs)
		if _, found := l.SpanAt(50); found || l.HeldBytes() != size {
			t.Errorf("%s: entry 50 is found: %t; %d bytes are reported, want %d", name, found, l.HeldBytes(), size)
		}
		must.OK(t, l.ReleaseHolding(0, 1))
		if left := list(t, fs); strings.Contains(left, "held") || l.HeldBytes() != 0 {
			t.Errorf("%s: the files are %s", name, left)
		}
	}
}

func readFile(t testing.TB, fs vfs.FS, name string) []byte {
	in, err := openWindow(fs, filepath.Join(testDir, name), nil)
	must.OK(t, err)
	data, _, err := in.load(0, in.size)
	must.OK(t, errors.Join(err, in.file.Close()))
	return data
}

func writeFile(t testing.TB, fs vfs.FS, name string, data []byte) {
	f, err := fs.Create(filepath.Join(testDir, name))
	must.OK(t, err)
	_, err = f.WriteSync(data, 0)
	must.OK(t, errors.Join(err, f.Close()))
}

func TestDamagedHeldSegment(t *testing.T) {
	plan := &simfs.Plan{}
	l, _ := open(t, simfs.WithFaults(withHeld(t, 1000), plan), heldOptions)
	s, _ := l.SpanAt(50)
	for bit := int64(8 * segmentHeader); bit < 8*(segmentHeader+3000); bit += 7 {
		plan.Add(simfs.Fault{Op: simfs.OpRead, FlipBits: []int64{bit}})
		if _, err := l.ReadSpan(s); err == nil || !strings.Contains(err.Error(), l.heldPath(s.Segment)) {
			t.Fatalf("bit %d: %v", bit, err)
		}
		plan.Clear()
	}
	must.OK(t, l.Append(nil, entries(101, 101, 1, 10), true))
}

// A held segment that cannot be deleted, or a catalog that cannot be written, does not keep the log from shrinking.
func TestFaultsOfHeldFiles(t *testing.T) {
	fs, plan := withHeld(t, 1000), &simfs.Plan{}
	l, _ := open(t, simfs.WithFaults(fs, plan), heldOptions)
	plan.Add(simfs.Fault{Op: simfs.OpRemove | simfs.OpCreate, Path: "*held*", Err: syscall.EIO})
	for i := uint64(101); i <= 200; i++ {
		must.OK(t, l.Append(nil, entries(i, i, 1, 1000), true))
	}
	if err := l.ReleaseHolding(200, 150); !errors.Is(err, syscall.EIO) || len(l.older) > 0 {
		t.Errorf("%d old segments remain: %v", len(l.older), err)
	}
	if ents, err := readFrom(l, 150); len(ents) != 51 {
		t.Errorf("%d entries can be read: %v", len(ents), err)
	}
	plan.Clear()
	must.OK(t, l.Release(200))
	if left := list(t, fs); strings.Contains(left, "held") {
		t.Errorf("the files are %s", left)
	}
}

type freeFS struct {
	vfs.FS
	free int64
}

func (f freeFS) Free(string) (int64, error) { return f.free, nil }

func TestCloseOnFullDiskDeletesHeldSegments(t *testing.T) {
	for free, kept := range map[int64]bool{2 * pace.TightWAL: true, 2*pace.TightWAL - 1: false} {
		fs := withHeld(t, 1000)
		l, _ := open(t, freeFS{fs, free}, heldOptions)
		must.OK(t, l.Close())
		if _, size := heldFiles(t, fs); size > 0 != kept {
			t.Errorf("with %d bytes free, %d are held", free, size)
		}
	}
}

// FuzzCatalog checks that no catalog with a valid checksum keeps the log from opening, or yields a wrong entry.
func FuzzCatalog(f *testing.F) {
	base := withHeld(f, 500)
	_, text, _ := bytes.Cut(bytes.TrimSpace(readFile(f, base, catalogName)), []byte(" "))
	f.Add(text)
	f.Add(bytes.Replace(text, []byte(`"offset":512`), []byte(`"offset":9223372036854775800`), 1))
	f.Add(bytes.Replace(text, []byte(`"term":1`), []byte(`"term":2`), 1))
	f.Add(bytes.Replace(text, []byte(`"first":1,`), []byte(`"first":0,`), 1))
	f.Fuzz(func(t *testing.T, text []byte) {
		fs := base.Kill()
		writeFile(t, fs, catalogName, fmt.Appendf(nil, "%08x %s", crc32.ChecksumIEEE(text), text))
		l, _ := open(t, fs, heldOptions)
		for index := uint64(1); index <= 100; index += 9 {
			ents, _ := readFrom(l, index)
			for i, e := range ents {
				if want := entry(index+uint64(i), 1, 500); !bytes.Equal(e.Data, want.Data) {
					t.Fatalf("entry %d is %v", want.GetIndex(), e)
				}
			}
			if size := l.BytesAfter(index); size < 0 {
				t.Fatalf("%d bytes after entry %d", size, index)
			}
		}
		must.OK(t, l.Release(100))
	})
}
