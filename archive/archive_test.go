package archive

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/spelling"
)

func wantError(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Errorf("got %v, want an error with %q", err, part)
		}
	}
}

// epoch is the time of entry 0. Each entry follows ten seconds after the last one.
var epoch = time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)

// side is the log of a cluster. Sides with different names differ after the index shared.
type side struct {
	t      testing.TB
	a      *Archive
	origin uint64
	parent uint64
	name   string
	shared uint64
	shift  time.Duration
}

func newSide(t testing.TB) side {
	a, err := Access{URL: t.TempDir()}.Open(nil)
	must.OK(t, err)
	return side{t: t, a: a, origin: 7}
}

func (s side) time(index uint64) time.Time {
	return epoch.Add(s.shift + time.Duration(index)*10*time.Second)
}

func (s side) entry(index uint64) *raftpb.Entry {
	data := fmt.Sprint("entry ", index)
	if index > s.shared {
		data += s.name
	}
	return &raftpb.Entry{Index: &index, Term: new(uint64(2)), Data: []byte(data)}
}

func (s side) at(index uint64) Position { return PositionOf(s.origin, s.entry(index)) }

// logs writes a log between each two indexes.
func (s side) logs(bounds ...uint64) (written []Log) {
	for i, to := range bounds[1:] {
		h, entries := Header{From: s.at(bounds[i])}, []*raftpb.Entry(nil)
		for index := bounds[i] + 1; index <= to; index++ {
			entries, h.Marks = append(entries, s.entry(index)), append(h.Marks, Mark{index, s.time(index).UnixMilli()})
		}
		l, object, err := s.a.EncodeLog(h, entries)
		must.OK(s.t, errors.Join(err, s.a.Write(s.t.Context(), l.Name(), object)))
		written = append(written, l)
	}
	return written
}

func (s side) snapshot(index uint64) Snapshot {
	b := Snapshot{At: s.at(index), Revision: int64(index), UnixMs: s.time(index).UnixMilli(), Parent: s.parent}
	must.OK(s.t, s.a.WriteSnapshot(s.t.Context(), b, 4, strings.NewReader("data")))
	return b
}

func (s side) path(name string) string { return filepath.Join(s.a.Location, name) }

func (s side) catalog() *Catalog {
	c, err := s.a.Load(s.t.Context())
	must.OK(s.t, err)
	return c
}

func (s side) choose(t Target) (Plan, error) { return s.catalog().Choose(s.t.Context(), t) }

// want checks the snapshot and the end for a target.
func (s side) want(t Target, snapshot, until uint64) {
	s.t.Helper()
	if p, err := s.choose(t); err != nil || p.Snapshot.At != s.at(snapshot) || p.Until != until {
		s.t.Errorf("%+v: got the entries from %v to %d (%v), want from %v to %d", t, p.Snapshot.At, p.Until, err, s.at(snapshot), until)
	}
}

// A window that has only a snapshot stands for a single moment. Any later time may lack changes that are in the gap, so
// it is refused, and the error names the restore point of the snapshot.
func TestTimeAfterALoneSnapshotIsInTheGap(t *testing.T) {
	for _, shift := range []time.Duration{0, time.Millisecond, 999 * time.Millisecond} {
		s := newSide(t)
		s.shift = shift
		s.snapshot(10)
		s.snapshot(20)
		s.logs(20, 30)
		windows := s.catalog().windows()
		if len(windows) != 2 {
			t.Fatalf("got %d windows", len(windows))
		}
		lone, long := windows[0], windows[1]
		s.want(Target{At: lone.Since()}, 10, 10)
		_, err := s.choose(Target{At: lone.Since().Add(time.Millisecond)})
		wantError(t, err, "in a gap")
		wantError(t, err, fmt.Sprint("--position ", lone.End()))
		s.want(Target{Position: lone.End()}, 10, 10)
		printed := must.Get(time.ParseInLocation(spelling.TimeLayout, text(long.from()), time.Local))(t)
		s.want(Target{At: printed}, 20, 20)
	}
}

func TestChoose(t *testing.T) {
	s := newSide(t)
	_, err := s.choose(Target{})
	if !errors.Is(err, ErrEmpty) {
		t.Errorf("got %v", err)
	}
	s.logs(1, 5, 9, 20)
	_, err = s.choose(Target{})
	wantError(t, err, "snapshot is missing")
	s.snapshot(3)
	s.snapshot(12)
	s.want(Target{}, 12, 20)
	s.want(Target{At: s.time(11).Add(time.Second)}, 3, 11)
	s.want(Target{At: s.time(13).Add(time.Second - time.Millisecond)}, 12, 12)
	s.want(Target{At: s.time(99)}, 12, 20)
	s.want(Target{Revision: 12}, 3, 20)
	s.want(Target{Revision: 3}, 3, 20)
	s.want(Target{Position: s.at(7)}, 3, 7)
	for _, early := range []Target{{At: s.time(3)}, {Revision: 2}} {
		_, err = s.choose(early)
		wantError(t, err, "does not cover", s.at(20).String())
	}
	_, err = s.choose(Target{Position: s.at(2)})
	wantError(t, err, "too early")
	_, err = s.choose(Target{Position: s.at(21)})
	wantError(t, err, "does not have the restore point")
}

func TestGap(t *testing.T) {
	s := newSide(t)
	lost := s.logs(1, 5, 9, 20, 30)[2]
	s.snapshot(3)
	must.OK(t, os.Remove(s.path(lost.Name())))
	_, err := s.choose(Target{})
	wantError(t, err, "21 to 30 cannot be restored", "--position "+s.at(9).String())
	s.snapshot(25)
	s.want(Target{}, 25, 30)
	s.want(Target{At: s.time(9).Add(time.Second)}, 3, 9)
	_, err = s.choose(Target{At: s.time(15)})
	wantError(t, err, "gap", "from 10 to 20")
}

func TestFork(t *testing.T) {
	a := newSide(t)
	b := a
	b.name, b.shared = "b", 9
	a.logs(1, 5, 9, 20, 30)
	b.logs(9, 12, 15)
	a.snapshot(3)
	b.snapshot(11)
	a.snapshot(25)
	for _, target := range []Target{{}, {At: a.time(13)}, {Revision: 13}} {
		_, err := a.choose(target)
		wantError(t, err, "fork", a.at(30).String(), b.at(15).String())
	}
	a.want(Target{Position: a.at(14)}, 3, 14)
	b.want(Target{Position: b.at(15), At: b.time(13)}, 11, 12)
	snapshots, err := a.a.Snapshots(t.Context(), a.origin)
	must.OK(t, err)
	wantError(t, a.a.Expire(t.Context(), snapshots, snapshots[2], a.time(99)), "fork")
	c := a.catalog()
	if n, err := c.Discard(t.Context(), c.Clusters[0].Windows[0]); n != 3 || err != nil {
		t.Errorf("deleted %d objects: %v", n, err)
	}
	a.want(Target{}, 25, 30)
	a.want(Target{At: a.time(13)}, 3, 12)
}

func TestSeveralClusters(t *testing.T) {
	old := newSide(t)
	old.logs(1, 10)
	old.snapshot(2)
	next := old
	next.origin, next.parent, next.shift = 8, old.origin, time.Hour
	next.logs(1, 5)
	next.snapshot(2)
	next.want(Target{}, 2, 5)
	next.want(Target{At: next.time(4)}, 2, 3)
	old.want(Target{At: old.time(50)}, 2, 10)

	goesOn := old.logs(10, 500)[0] // so the other one is only a copy
	_, err := old.choose(Target{})
	wantError(t, err, "several clusters", old.at(500).String(), next.at(5).String())
	must.OK(t, os.Remove(old.path(goesOn.Name())))

	empty := old // founded without data, by mistake
	empty.origin, empty.shift = 9, 2*time.Hour
	empty.logs(1, 2)
	empty.snapshot(2)
	_, err = old.choose(Target{})
	wantError(t, err, "several clusters", next.at(5).String(), empty.at(2).String())
}

// Two leaders write and merge logs with other bounds, each from a listing that is out of date.
func TestOverlapsAndMerges(t *testing.T) {
	testenv.SkipLong(t)
	rng := rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 1))
	for range 10 {
		s, end := newSide(t), uint64(2)
		s.logs(1, 2)
		s.snapshot(2)
		ends, listings := []uint64{2}, []*Window(nil)
		for range 15 {
			from := ends[len(ends)-1-rng.IntN(min(len(ends), 3))]
			to := from + 1 + rng.Uint64N(6)
			s.logs(from, to)
			ends, end = append(ends, to), max(end, to)
			windows := s.catalog().Clusters[0].Windows
			if len(windows) != 1 || windows[0].First() != 1 || windows[0].End() != s.at(end) {
				t.Fatalf("after the logs up to %v: %d windows, %+v", ends, len(windows), windows[0])
			}
			if listings = append(listings, windows[0]); rng.IntN(3) == 0 {
				if err := s.a.Merge(t.Context(), listings[rng.IntN(len(listings))]); !Vanished(err) {
					must.OK(t, err)
				}
			}
		}
	}
}

func TestMergeKeepsEntries(t *testing.T) {
	s := newSide(t)
	s.logs(1, 2, 3, 5, 9)
	s.logs(3, 4)
	must.OK(t, s.a.Merge(t.Context(), s.catalog().Clusters[0].Windows[0]))
	w := s.catalog().Clusters[0].Windows[0]
	if len(w.Logs) != 1 || len(w.Spare) != 0 {
		t.Fatalf("got %+v", w)
	}
	chunks, err := s.a.ReadLog(t.Context(), w.Logs[0], nil)
	must.OK(t, err)
	index := uint64(1)
	for _, c := range chunks {
		entries, err := s.a.Entries(w.Logs[0], c)
		must.OK(t, err)
		for _, e := range entries {
			if index++; !bytes.Equal(e.Data, s.entry(index).Data) {
				t.Errorf("entry %d is %q", index, e.Data)
			}
		}
	}
	if index != 9 {
		t.Errorf("the log ends with entry %d", index)
	}
}

func TestRetention(t *testing.T) {
	s := newSide(t)
	other := s
	other.origin = 8
	other.logs(1, 3)
	s.logs(1, 5, 10, 15, 20, 30)
	snapshots := []Snapshot{s.snapshot(2), s.snapshot(10), s.snapshot(17), s.snapshot(25)}
	if _, ok := Aged(snapshots, s.time(10), s.time(30)); ok {
		t.Error("the first snapshot is not needed for a time before the second one can be restored")
	}
	for name, wrong := range map[string]time.Time{"fallen": s.time(1), "future": s.time(1000)} {
		odd := slices.Clone(snapshots)
		odd[2].UnixMs = wrong.UnixMilli()
		if keep, _ := Aged(odd, s.time(20), s.time(30)); keep != snapshots[1] {
			t.Errorf("with a %s time: keep %+v", name, keep)
		}
	}
	keep, _ := Aged(snapshots, s.time(16), s.time(30))
	whole, err := os.ReadFile(s.path(keep.Name()))
	must.OK(t, errors.Join(err, os.Truncate(s.path(keep.Name()), 100)))
	wantError(t, s.a.Expire(t.Context(), snapshots, keep, s.time(16)), "older objects are kept", keep.Name())
	s.want(Target{Position: s.at(3)}, 2, 3)

	must.OK(t, errors.Join(os.WriteFile(s.path(keep.Name()), whole, 0o600), s.a.Expire(t.Context(), snapshots, keep, s.time(16))))
	s.want(Target{Position: s.at(30), At: s.time(16)}, 10, 15)
	c := s.catalog()
	if i := slices.IndexFunc(c.Clusters, func(c *Cluster) bool { return c.Origin == 7 }); len(c.Clusters) != 2 ||
		c.Clusters[i].Windows[0].First() != 5 || len(c.Clusters[i].Windows[0].Snapshots) != 3 {
		t.Errorf("got %d clusters, and %+v", len(c.Clusters), c.Clusters[i].Windows[0])
	}
}

func TestWrongObjectsAreNamed(t *testing.T) {
	testenv.SkipLong(t)
	s := newSide(t)
	foreign := s
	foreign.origin = 8
	logs, snapshot := s.logs(1, 3, 5), s.snapshot(2)
	for name, c := range map[string]struct {
		read   func() error
		others []string
	}{
		logs[0].Name(): {func() error { _, err := s.a.ReadLog(t.Context(), logs[0], nil); return err },
			[]string{logs[1].Name(), snapshot.Name(), foreign.logs(1, 3)[0].Name(), s.logs(1, 4)[0].Name(), s.logs(1, 2)[0].Name()}},
		snapshot.Name(): {func() error {
			return s.a.ReadSnapshot(t.Context(), snapshot, func(int64) (io.Writer, error) { return io.Discard, nil })
		}, []string{logs[0].Name(), s.snapshot(4).Name(), foreign.snapshot(2).Name()}},
	} {
		must.OK(t, c.read())
		whole, err := os.ReadFile(s.path(name))
		must.OK(t, err)
		var wrong [][]byte
		for i := range whole {
			flipped := slices.Clone(whole)
			flipped[i] ^= 1
			wrong = append(wrong, whole[:i], flipped)
		}
		for _, other := range c.others {
			object, err := os.ReadFile(s.path(other))
			must.OK(t, err)
			wrong = append(wrong, object)
		}
		for _, object := range wrong {
			must.OK(t, os.WriteFile(s.path(name), object, 0o600))
			wantError(t, c.read(), name)
		}
	}
}

type failingImage struct{ err error }

func (f failingImage) WriteTo(w io.Writer) (int64, error) {
	n, _ := w.Write(make([]byte, 1<<20))
	return int64(n), f.err
}

func TestFailedWritesLeaveNothing(t *testing.T) {
	s := newSide(t)
	for _, cause := range []error{io.EOF, io.ErrUnexpectedEOF, errors.New("damage")} {
		if err := s.a.WriteSnapshot(t.Context(), Snapshot{At: s.at(1)}, 2<<20, failingImage{cause}); !errors.Is(err, cause) {
			t.Errorf("got %v, want %v", err, cause)
		}
	}
	wantError(t, s.a.Put(t.Context(), "a/b", iotest.ErrReader(errors.New("broken")), 1), "broken")
	must.OK(t, filepath.WalkDir(s.a.Location, func(path string, d os.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			t.Errorf("%s is left", path)
		}
		return err
	}))
}

func TestHangingDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, mended, started := newDir(t.TempDir()), make(chan struct{}), make(chan bool, 2*dirCalls)
		for range dirCalls + 5 {
			dog := newWatchdog(context.Background())
			_, err := do(dog.Ctx, d, func() (int, error) { started <- true; <-mended; return 0, nil })
			if err := dog.End(err); err != errSilent {
				t.Fatalf("got %v", err)
			}
		}
		if close(mended); len(started) != dirCalls {
			t.Errorf("%d operations hang", len(started))
		}
	})
}

func TestLocations(t *testing.T) {
	for text, want := range map[string]Location{
		"/a//b/":       {Dir: "/a/b"},
		"file:///a/b":  {Dir: "/a/b"},
		"s3://b1":      {Bucket: "b1"},
		"S3://b1//p/q": {Bucket: "b1", Prefix: "p/q/"},
		"s3://b1/p/?endpoint=http://h:1&region=r&ca=/c&credentials=iam": {Bucket: "b1", Prefix: "p/", Endpoint: "http://h:1", Region: "r", CA: "/c", IAM: true},
	} {
		if got, err := ParseLocation(text); got != want || err != nil {
			t.Errorf("%s: got %+v, %v", text, got, err)
		}
	}
	for _, text := range []string{
		"", "s3://key:hunter2@b1", "s3://key:hu/nter2@b1", "s3://b1?secret=hunter2", "s3://b1?endpoint=http://k:hunter2@h", "s3:/b1/hunter2",
		"https://h/b1/hunter2", "s3://b1?endpoint=h:1", "s3://b1?endpoint=http://h/hunter2", "s3://b1/../hunter2", "s3://h:9000/hunter2",
		`"/hunter2"`, "s3://b1?region=a?ca=hunter2", "s3://b1?credentials=hunter2", "file://h/hunter2", "s3://b1/a#hunter2",
	} {
		if _, err := ParseLocation(text); err == nil || strings.Contains(err.Error(), "nter2") {
			t.Errorf("%s: got %v", text, err)
		}
	}
	_, err := Access{URL: "s3://b1"}.Open(nil)
	wantError(t, err, "offsite.Driver")
}

func FuzzLog(f *testing.F) {
	s := newSide(f)
	l := s.logs(1, 4)[0]
	object, err := os.ReadFile(s.path(l.Name()))
	must.OK(f, err)
	chunks, err := s.a.ReadLog(f.Context(), l, nil)
	must.OK(f, err)
	f.Add(object)
	f.Add(chunks[0].body)
	f.Fuzz(func(t *testing.T, data []byte) {
		got, _ := readChunks(bufio.NewReader(bytes.NewReader(data)), l)
		for _, c := range append(got, Chunk{chunks[0].Header, data}) {
			entries, _ := s.a.Entries(l, c)
			for _, e := range entries {
				if !bytes.Equal(e.Data, s.entry(e.GetIndex()).Data) {
					t.Errorf("entry %d is %q", e.GetIndex(), e.Data)
				}
			}
		}
	})
}

// A damaged log stops neither a listing, nor the merging of the others.
func TestDamagedLogAmongOthers(t *testing.T) {
	s := newSide(t)
	bad := s.logs(1, 2, 6, 7, 8)[1]
	s.logs(2, 4) // only the contents of the damaged log could show that this one is no fork
	s.snapshot(2)
	s.snapshot(7)
	must.OK(t, os.Truncate(s.path(bad.Name()), 50))
	s.want(Target{}, 7, 8)
	if d, ok := errors.AsType[DamagedLog](s.a.Merge(t.Context(), s.catalog().Clusters[0].Windows[0])); !ok || d.Log.To != bad.To {
		t.Errorf("got %v", d)
	}
	if w := s.catalog().Clusters[0].Windows[0]; len(w.Logs) != 3 || len(w.Spare) != 1 {
		t.Errorf("after the merge: %+v", w)
	}
}

func TestListingDuringAMerge(t *testing.T) {
	testenv.SkipLong(t)
	s := newSide(t)
	var bounds []uint64
	for i := range uint64(listBatch + 10) {
		bounds = append(bounds, i+1)
	}
	parts := s.logs(bounds...)[listBatch+2:]
	var last Log
	for o, err := range s.a.List(t.Context(), fmt.Sprintf("%016x/log/", s.origin), "") {
		if must.OK(t, err); last == (Log{}) {
			must.OK(t, s.a.Merge(t.Context(), &Window{Logs: parts}))
		}
		last, _ = parseLog(o)
	}
	if last.From != parts[0].From || last.To != parts[len(parts)-1].To {
		t.Errorf("the listing ends with %+v", last)
	}
}
