package etcdwal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/coordd/coordd/internal/test/testenv"
)

// writer writes a log as etcd does.
type writer struct {
	dir  string
	seq  uint64
	last uint64
	sum  uint32
	data []byte // of the current segment
	file string
}

func newWriter(t rapid.TB, dir string) *writer {
	w := &writer{dir: dir}
	w.begin(t)
	w.record(kindSnapshot, numbers(0, 0))
	return w
}

func numbers(values ...uint64) (b []byte) {
	for i, v := range values {
		b = protowire.AppendTag(b, protowire.Number(i+1), protowire.VarintType)
		b = protowire.AppendVarint(b, v)
	}
	return b
}

func (w *writer) begin(t rapid.TB) {
	w.file, w.data = fmt.Sprintf("%016x-%016x.wal", w.seq, w.last+1), nil
	if w.seq == 0 {
		w.file = fmt.Sprintf("%016x-%016x.wal", 0, 0)
	}
	w.record(kindChecksum, nil)
	w.record(kindMetadata, numbers(7, 8))
	w.flush(t, 0)
}

// cut ends the segment and begins the next one.
func (w *writer) cut(t rapid.TB) {
	w.flush(t, 0)
	w.seq++
	w.begin(t)
}

func (w *writer) record(k kind, data []byte) {
	if k != kindChecksum {
		w.sum = crc32.Update(w.sum, castagnoli, data)
	}
	rec := numbers(uint64(k), uint64(w.sum))
	if k != kindChecksum {
		rec = protowire.AppendTag(rec, 3, protowire.BytesType)
		rec = protowire.AppendBytes(rec, data)
	}
	field := uint64(len(rec))
	if padding := -len(rec) & 7; padding > 0 {
		field |= uint64(0x80|padding) << 56
		rec = append(rec, make([]byte, padding)...)
	}
	w.data = append(binary.LittleEndian.AppendUint64(w.data, field), rec...)
}

func (w *writer) entry(index, term uint64, data string) *raftpb.Entry {
	e := &raftpb.Entry{Index: &index, Term: &term, Type: raftpb.EntryNormal.Enum(), Data: []byte(data)}
	w.message(kindEntry, e)
	w.last = index
	return e
}

func (w *writer) commit(term, index uint64) {
	w.message(kindHardState, &raftpb.HardState{Term: &term, Vote: new(uint64(7)), Commit: &index})
}

func (w *writer) message(k kind, m proto.Message) {
	b, err := proto.Marshal(m)
	if err != nil {
		panic(err)
	}
	w.record(k, b)
}

// flush writes the segment with some allocated space behind it.
func (w *writer) flush(t rapid.TB, space int) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(w.dir, w.file), append(slices.Clip(w.data), make([]byte, space)...), 0o600); err != nil {
		t.Fatal(err)
	}
}

func describe(entries []*raftpb.Entry) string {
	var s []string
	for _, e := range entries {
		s = append(s, fmt.Sprintf("%d/%d %s", e.GetIndex(), e.GetTerm(), e.GetData()))
	}
	return strings.Join(s, ", ")
}

// TestModel writes random logs, and compares what Read returns with a simple model of Raft's log.
func TestModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		dir, err := os.MkdirTemp("", "etcdwal")
		if err != nil {
			t.Fatal(err)
		}
		defer os.RemoveAll(dir)
		w := newWriter(t, dir)
		start, startTerm := uint64(0), uint64(0) // of the log in Raft
		var log []*raftpb.Entry
		committed, applied, term := uint64(0), uint64(0), uint64(1)
		last := func() uint64 { return start + uint64(len(log)) }
		for range rapid.IntRange(0, 40).Draw(t, "steps") {
			switch rapid.SampledFrom([]string{"append", "append", "replace", "commit", "apply", "cut", "snapshot", "install"}).Draw(t, "step") {
			case "append":
				log = append(log, w.entry(last()+1, term, rapid.StringN(0, 30, 600).Draw(t, "data")))
			case "replace": // by a new leader
				term++
				from := rapid.Uint64Range(committed+1, last()+1).Draw(t, "from")
				log = append(log[:from-start-1], w.entry(from, term, "new"))
			case "commit":
				committed = rapid.Uint64Range(committed, last()).Draw(t, "commit")
				w.commit(term, committed)
			case "apply":
				applied = rapid.Uint64Range(applied, committed).Draw(t, "applied")
			case "cut":
				w.cut(t)
				w.commit(term, committed)
			case "snapshot": // of its own
				at := startTerm
				if applied > start {
					at = log[applied-start-1].GetTerm()
				}
				if applied >= start {
					w.record(kindSnapshot, numbers(applied, at))
				}
			case "install": // one of the leader, which Raft accepts if its log does not have that entry
				term++
				start, startTerm = committed+rapid.Uint64Range(1, 9).Draw(t, "distance"), term
				committed, log = start, nil
				w.record(kindSnapshot, numbers(start, term))
				w.last = max(w.last, start)
				w.commit(term, committed)
			}
		}
		w.flush(t, rapid.IntRange(0, 2000).Draw(t, "space"))

		got, err := Read(dir, applied)
		if err != nil {
			t.Fatal(err)
		}
		wantStart := max(start, applied)
		want := log[min(wantStart-start, uint64(len(log))):]
		if got.MemberID != 7 || got.ClusterID != 8 || got.Commit != committed || got.Torn != "" || got.Start.Index != wantStart || describe(got.Entries) != describe(want) {
			t.Fatalf("got %+v with entries %s, want entries after %d with commit index %d: %s", got, describe(got.Entries), wantStart, committed, describe(want))
		}
		if applied < start && got.Start.Term != startTerm {
			t.Fatalf("the snapshot at %d has term %d, want %d", start, got.Start.Term, startTerm)
		}
	})
}

// small returns the directory of a log of three entries in two segments, and the path of the last one.
func small(t testing.TB) (dir, last string) {
	dir = t.TempDir()
	w := newWriter(t, dir)
	w.entry(1, 1, "first")
	w.commit(1, 1)
	w.cut(t)
	w.commit(1, 1)
	w.entry(2, 2, "second")
	w.entry(3, 2, strings.Repeat("third ", 200)) // in several sectors
	w.commit(2, 3)
	w.flush(t, 4096)
	return dir, filepath.Join(dir, w.file)
}

// TestFlippedBits flips every bit of a log, one after another. Read finds all of them, except those that
// have no effect.
func TestFlippedBits(t *testing.T) {
	testenv.SkipLong(t)
	dir, _ := small(t)
	want, err := Read(dir, 0)
	if err != nil {
		t.Fatal(err)
	}
	files, _ := filepath.Glob(filepath.Join(dir, "*.wal"))
	for _, path := range files {
		data, _ := os.ReadFile(path)
		file, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		types := typeOffsets(data)
		for off := range bytesUsed(data) {
			if types[off] {
				continue // the checksum does not include the type of a record
			}
			for bit := range 8 {
				write(t, file, off, data[off]^1<<bit)
				got, err := Read(dir, 0)
				switch {
				case err == nil && (describe(got.Entries) != describe(want.Entries) || got.Commit != want.Commit || got.Torn != ""):
					t.Fatalf("%s, offset %d, bit %d: got %s, commit index %d, torn %q", path, off, bit, describe(got.Entries), got.Commit, got.Torn)
				case err != nil && (!errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), dir) || !strings.Contains(err.Error(), "offset")):
					t.Fatalf("%s, offset %d, bit %d: error %v", path, off, bit, err)
				}
			}
			write(t, file, off, data[off])
		}
	}
}

func write(t *testing.T, f *os.File, off int, b byte) {
	if _, err := f.WriteAt([]byte{b}, int64(off)); err != nil {
		t.Fatal(err)
	}
}

// bytesUsed returns the length of data without the zeros at the end.
func bytesUsed(data []byte) int {
	n := len(data)
	for n > 0 && data[n-1] == 0 {
		n--
	}
	return n
}

// typeOffsets returns the offsets of the types of all records.
func typeOffsets(data []byte) map[int]bool {
	offsets := make(map[int]bool)
	for s := (segment{data: data}); ; {
		at := s.off
		if _, ok, _ := s.next(); !ok {
			return offsets
		}
		offsets[at+frameHeader+1] = true
	}
}

// TestTornTail loses sectors of the last write, as a power cut does, and cuts the file.
func TestTornTail(t *testing.T) {
	dir, last := small(t)
	whole, _ := os.ReadFile(last)
	synced := (bytes.Index(whole, []byte("second")) + len("second") + 7) &^ 7 // the end of the second entry
	for name, damage := range map[string]func(b []byte) []byte{
		"nothing":                  func(b []byte) []byte { return b },
		"a sector":                 func(b []byte) []byte { clear(b[512:1024]); return b },
		"the last sector":          func(b []byte) []byte { clear(b[1024:]); return b },
		"all but the first sector": func(b []byte) []byte { clear(b[512:]); return b },
		"the end of the file":      func(b []byte) []byte { return b[:1000] },
		"all":                      func(b []byte) []byte { clear(b[synced:]); return b },
	} {
		t.Run(name, func(t *testing.T) {
			if err := os.WriteFile(last, damage(slices.Clone(whole)), 0o600); err != nil {
				t.Fatal(err)
			}
			got, err := Read(dir, 0)
			if err != nil {
				t.Fatal(err)
			}
			want := 2
			if name == "nothing" {
				want = 3
			}
			if len(got.Entries) != want || (got.Torn != "") != (name != "nothing" && name != "all") {
				t.Errorf("got %d entries, torn %q; want %d entries", len(got.Entries), got.Torn, want)
			}
		})
	}
}

// TestMissingSegments removes each segment, and the whole log.
func TestMissingSegments(t *testing.T) {
	dir := t.TempDir()
	w := newWriter(t, dir)
	for i := range uint64(4) {
		w.entry(i+1, 1, "x")
		w.commit(1, i)
		w.cut(t)
	}
	w.flush(t, 100)
	for _, seq := range []int{0, 1, 3} {
		files, _ := filepath.Glob(filepath.Join(dir, fmt.Sprintf("%016x-*.wal", seq)))
		if err := os.Rename(files[0], files[0]+".gone"); err != nil {
			t.Fatal(err)
		}
		if _, err := Read(dir, 0); !errors.Is(err, ErrDamaged) {
			t.Errorf("without segment %d: got error %v, want %v", seq, err, ErrDamaged)
		}
		if err := os.Rename(files[0]+".gone", files[0]); err != nil {
			t.Fatal(err)
		}
	}
	// The first segments are not needed if the data file has their entries.
	if err := os.Remove(filepath.Join(dir, "0000000000000000-0000000000000000.wal")); err != nil {
		t.Fatal(err)
	}
	if got, err := Read(dir, 2); err != nil || len(got.Entries) != 2 {
		t.Errorf("got %+v, %v; want 2 entries", got, err)
	}
	for _, dir := range []string{t.TempDir(), filepath.Join(dir, "none")} {
		if _, err := Read(dir, 0); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: got error %v, want %v", dir, err, fs.ErrNotExist)
		}
	}
}

// FuzzRead reads arbitrary bytes as the last segment.
func FuzzRead(f *testing.F) {
	dir, last := small(f)
	data, err := os.ReadFile(last)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(data)
	f.Add(data[:1000])
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, data []byte) {
		if err := os.WriteFile(last, data, 0o600); err != nil {
			t.Fatal(err)
		}
		l, err := Read(dir, 0)
		if err != nil {
			return
		}
		for i, e := range l.Entries {
			if e.GetIndex() != l.Start.Index+uint64(i)+1 {
				t.Fatalf("entry %d has index %d, and the log begins after %d", i, e.GetIndex(), l.Start.Index)
			}
		}
	})
}
