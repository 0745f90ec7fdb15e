package backend

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/vfs"
)

// dump returns everything in the file of b, as text.
func dump(t testing.TB, b *Backend) string {
	t.Helper()
	var out strings.Builder
	for bucket := range bucketCount {
		err := b.ForEach(bucket, func(k, v []byte) error {
			fmt.Fprintf(&out, "%s %x=%x\n", bucket, k, v)
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return out.String()
}

func stat(t testing.TB, path string) os.FileInfo {
	info, err := os.Stat(path)
	if err != nil {
		t.Error(err)
	}
	return info
}

// churn is a writer that appends rows, removes some of them, and changes small buckets.
type churn struct {
	b    *Backend
	rng  *rand.Rand
	last int64
	live []RowID
}

func (c *churn) step(value int) {
	for range 1 + c.rng.IntN(10) {
		c.last++
		id := RowID{rev(c.last), c.rng.IntN(5) == 0}
		c.b.AppendRow(id.Revision, id.Tombstone, fmt.Appendf(make([]byte, 0, value+20), "%0*d", value, c.last))
		c.live = append(c.live, id)
	}
	if c.rng.IntN(3) == 0 {
		var removed []RowID
		c.live = slices.DeleteFunc(c.live, func(id RowID) bool {
			if c.rng.IntN(2) == 0 {
				removed = append(removed, id)
				return true
			}
			return false
		})
		c.b.DeleteRows(checked(removed))
	}
	key := fmt.Appendf(nil, "%02d", c.rng.IntN(50))
	if c.rng.IntN(3) == 0 {
		c.b.Delete(BucketLease, key)
	} else {
		c.b.Put(BucketLease, key, fmt.Append(nil, c.last))
	}
	c.b.Publish()
}

func (c *churn) commit(t testing.TB, wait bool) {
	t.Helper()
	pos := Position{Index: uint64(c.last), Term: 1, ConfState: fmt.Appendf(nil, `{"voters":[%d]}`, c.last)}
	if err := c.b.Commit(pos, wait); err != nil {
		t.Fatal(err)
	}
}

// A defragmentation keeps all data, and the file shrinks.
func TestDefragment(t *testing.T) {
	path := newPath(t)
	b := open(t, path, Options{NoSync: true})
	c := &churn{b: b, rng: rand.New(rand.NewPCG(1, 1))}
	for range 200 {
		c.step(20_000)
		c.commit(t, true)
	}
	before, want := b.Position(), dump(t, b)
	reader, err := b.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	total, _ := b.Size()
	if err := b.Defragment(t.Context(), Sweep{}); err != nil {
		t.Fatal(err)
	}
	after, used := b.Size()
	if after > total/2 || used < after*3/4 {
		t.Errorf("%d bytes, %d of them used, after %d", after, used, total)
	}
	if got := dump(t, b); got != want {
		t.Error("the contents have changed")
	}
	if b.Position().Index != before.Index || string(b.Position().ConfState) != string(before.ConfState) {
		t.Errorf("position %v after %v", b.Position(), before)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if err := b.Defragment(ctx, Sweep{}); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a defragmentation while the file before the last one is read: %v", err)
	}
	if n, err := reader.WriteTo(&strings.Builder{}); err != nil || n != reader.Size() {
		t.Errorf("a snapshot of the old file: %d bytes, %v", n, err)
	}
	if err := reader.Close(); err != nil {
		t.Error(err)
	}
	c.step(10)
	c.commit(t, true)
	want = dump(t, b)
	if err := errors.Join(b.Defragment(t.Context(), Sweep{}), b.Close()); err != nil {
		t.Fatal(err)
	}
	b = open(t, path, Options{NoSync: true})
	if got := dump(t, b); got != want {
		t.Error("the contents have changed after another start")
	}
}

// Defragmentations run while the writer appends, removes and changes. The machine may stop after any commit,
// and before, during and after the replacement of the file. The files of that moment contain exactly what was
// committed.
func TestDefragmentUnderLoad(t *testing.T) {
	path := newPath(t)
	var mu sync.Mutex // guards images; held while files are copied
	images := map[uint64]string{}
	check := func(when, file string) {
		dir := t.TempDir()
		mu.Lock()
		defer mu.Unlock()
		for from, to := range map[string]string{file: "db", path + copySuffix: "db" + copySuffix} {
			if data, err := os.ReadFile(from); err == nil {
				if err := os.WriteFile(filepath.Join(dir, to), data, 0o600); err != nil {
					t.Error(err)
				}
			}
		}
		b, err := Open(filepath.Join(dir, "db"), Options{NoSync: true})
		if err != nil {
			t.Errorf("%s: %v", when, err)
			return
		}
		defer b.Close()
		if want, ok := images[b.Position().Index]; !ok || dump(t, b) != want {
			t.Errorf("%s: wrong contents at position %d", when, b.Position().Index)
		}
		if _, err := os.Stat(filepath.Join(dir, "db"+copySuffix)); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: the copy is still there: %v", when, err)
		}
	}
	commits, replacements := 0, 0
	b := open(t, path, Options{NoSync: true, CommitBy: func(write func() error) error {
		before, old := stat(t, path), path+".old"
		if err := os.Link(path, old); err != nil {
			t.Error(err)
		}
		defer os.Remove(old)
		err := write()
		if !os.SameFile(before, stat(t, path)) {
			replacements++
			check("after the replacement", path)
			check("after the replacement, with the old name", old) // the directory was not synced
		} else if commits++; commits%50 == 0 {
			check("after a commit", path)
		}
		return err
	}})
	c := &churn{b: b, rng: rand.New(rand.NewPCG(2, 2))}
	// model is a second backend that is never defragmented.
	model := open(t, newPath(t), Options{NoSync: true})
	m := &churn{b: model, rng: rand.New(rand.NewPCG(2, 2))}
	step := func() {
		m.step(3000)
		m.commit(t, true)
		mu.Lock()
		images[model.Position().Index] = dump(t, model)
		mu.Unlock()
		c.step(3000)
		c.commit(t, true)
	}
	for range 100 {
		step()
	}
	done := make(chan error)
	var writes atomic.Int32
	go func() {
		for i := 0; i < 5 || writes.Load() < 20; i++ {
			if err := b.Defragment(t.Context(), Sweep{}); err != nil {
				done <- err
				return
			}
		}
		done <- nil
	}()
	for {
		select {
		case err := <-done:
			if err != nil {
				t.Fatal(err)
			}
			if replacements < 5 {
				t.Errorf("%d replacements", replacements)
			}
			if dump(t, b) != dump(t, model) {
				t.Error("the contents differ from a file that was not defragmented")
			}
			return
		default:
			step()
			writes.Add(1)
		}
	}
}

// A full disk, a stopped backend and a caller that gives up end a defragmentation. They have no other effect.
func TestDefragmentFails(t *testing.T) {
	path := newPath(t)
	asked, space := 0, func() int64 { return 1 << 40 }
	b := open(t, path, Options{NoSync: true, FreeSpace: func(string) (int64, error) { asked++; return space(), nil }})
	c := &churn{b: b, rng: rand.New(rand.NewPCG(3, 3))}
	for range 100 {
		c.step(30_000)
		c.commit(t, true)
	}
	want := dump(t, b)
	unchanged := func() {
		t.Helper()
		if _, err := os.Stat(path + copySuffix); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the copy is still there: %v", err)
		}
		if b.Err() != nil || dump(t, b) != want {
			t.Errorf("the backend has changed: %v", b.Err())
		}
	}
	space = func() int64 {
		if asked > 1 { // after the start
			return 1 << 20
		}
		return 1 << 40
	}
	if err := b.Defragment(t.Context(), Sweep{}); err == nil || !strings.Contains(err.Error(), "make room") {
		t.Errorf("with a full disk: %v", err)
	}
	unchanged()
	asked = -1000
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := b.Defragment(ctx, Sweep{}); !errors.Is(err, context.Canceled) {
		t.Errorf("after the caller gave up: %v", err)
	}
	unchanged()
	done, started := make(chan error), make(chan struct{})
	space = func() int64 {
		close(started)
		<-b.defrag.halt
		return 1 << 40
	}
	go func() { done <- b.Defragment(t.Context(), Sweep{}) }()
	<-started
	space = func() int64 { return 1 << 40 }
	b.StopDefragment()
	if err := <-done; !errors.Is(err, ErrDefragStopped) {
		t.Errorf("after StopDefragment: %v", err)
	}
	unchanged()
	if err := b.Defragment(t.Context(), Sweep{}); !errors.Is(err, ErrDefragStopped) {
		t.Errorf("a new one after StopDefragment: %v", err)
	}
	c.step(10)
	c.commit(t, true)
}

// Compactions during a defragmentation can rewrite the whole copy in one step. That step leaves the reserve, too. One
// that removes few rows needs little room.
func TestDefragmentBesideCompactionOnFullDisk(t *testing.T) {
	for _, every := range []int64{2, 3000} {
		free := int64(1 << 40)
		b := open(t, newPath(t), Options{NoSync: true, FreeSpace: func(string) (int64, error) { return free, nil }})
		var doomed []RowID
		for i := range int64(6000) {
			if b.AppendRow(rev(i+1), false, make([]byte, 1000)); i%every == 0 {
				doomed = append(doomed, RowID{Revision: rev(i + 1)})
			}
		}
		must.OK(t, b.Commit(Position{Index: 1}, true))
		c, err := b.defrag.newCopy()
		must.OK(t, err)
		b.defrag.log.Store(c.log)
		_, err = b.defrag.copyStep(c, math.MaxInt)
		must.OK(t, err)
		half := len(doomed) / 2
		for _, compaction := range [][]RowID{doomed[half:], doomed[:half]} {
			b.DeleteRows(checked(compaction))
			must.OK(t, advance(b))
		}
		_, used := b.Size()
		free = vfs.Reserve(used) + 1<<20
		if _, err := b.defrag.copyStep(c, math.MaxInt); errors.Is(err, syscall.ENOSPC) != (every == 2) {
			t.Errorf("a step that removes %d rows: %v", len(doomed), err)
		}
		must.OK(t, c.to.Close())
	}
}

// A copy has no free pages. On a full disk, a commit to it waits until the replaced file has returned its space.
func TestCommitAfterDefragmentOnFullDisk(t *testing.T) {
	var b *Backend
	var full atomic.Bool
	b = open(t, newPath(t), Options{
		NoSync: true,
		FreeSpace: func(string) (int64, error) {
			if full.Load() {
				return 2 << 20, nil
			}
			return 1 << 40, nil
		},
		CommitBy: func(write func() error) error {
			if full.Load() && b.sealed.bytes > 2<<20 {
				select {
				case <-b.Replaced():
				default:
					return syscall.ENOSPC
				}
			}
			return write()
		},
	})
	reader := b.View()
	must.OK(t, b.Defragment(t.Context(), Sweep{}))
	full.Store(true)
	b.AppendRow(rev(1), false, make([]byte, 1000))
	must.OK(t, b.Commit(Position{Index: 1}, true)) // it fits, so it does not wait
	time.AfterFunc(100*time.Millisecond, reader.Release)
	b.AppendRow(rev(2), false, make([]byte, 3<<20))
	must.OK(t, b.Commit(Position{Index: 2}, true))
}

// A reader of the replaced file may itself wait for a commit, so the commit does not wait for ever.
func TestWaitForReplacedFileIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var free atomic.Int64
		free.Store(1 << 40)
		core, logs := observer.New(zap.WarnLevel)
		b := open(t, newPath(t), Options{
			NoSync: true, Logger: zap.New(core), FreeSpace: func(string) (int64, error) { return free.Load(), nil },
		})
		reader := b.View()
		defer reader.Release()
		must.OK(t, b.Defragment(t.Context(), Sweep{}))
		free.Store(2 << 20)
		b.AppendRow(rev(1), false, make([]byte, 3<<20))
		begin := time.Now()
		must.OK(t, b.Commit(Position{Index: 1}, true))
		if took := time.Since(begin); took < readerTimeout || took > readerTimeout+time.Second || logs.Len() != 1 {
			t.Errorf("the commit took %v, and logged %v", took, logs.All())
		}
	})
}

// The log of changes has a bound.
func TestChangeLogIsBounded(t *testing.T) {
	l := new(changeLog)
	for range 100 {
		l.add(&batch{changes: []change{{key: make([]byte, 1<<20)}}, removed: make([]CheckedRow, 10)})
	}
	if len(l.changes) > 0 || len(l.removed) > 0 {
		t.Errorf("%d changes in memory", len(l.changes))
	}
	if _, _, err := l.take(); err == nil {
		t.Error("no error, although changes are missing")
	}
}

// Who waits for the lock of the file does not get that of a replaced file.
func TestDefragmentKeepsLock(t *testing.T) {
	path := newPath(t)
	b := open(t, path, Options{NoSync: true})
	other := make(chan error)
	go func() {
		second, err := Open(path, Options{NoSync: true, LockTimeout: 200 * time.Millisecond})
		if err == nil {
			err = errors.Join(errors.New("opened"), second.Close())
		}
		other <- err
	}()
	for {
		select {
		case err := <-other:
			if err == nil || !strings.Contains(err.Error(), "in use by another process") {
				t.Error(err)
			}
			return
		default:
			if err := b.Defragment(t.Context(), Sweep{}); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// Commits between the steps of a defragmentation move and remove leaves that it has copied or requested. An error
// of the hook ends it.
func TestDefragmentInSteps(t *testing.T) {
	testenv.SkipLong(t)
	var both [2]*churn // the second one is never defragmented
	for i := range both {
		both[i] = &churn{b: open(t, newPath(t), Options{NoSync: true}), rng: rand.New(rand.NewPCG(5, 5))}
		for c := both[i]; c.last < 20_000; {
			c.last++
			c.b.AppendRow(rev(c.last), false, fmt.Appendf(nil, "%0400d", c.last))
			if c.last%4 == 0 {
				c.live = append(c.live, RowID{Revision: rev(c.last)})
			}
		}
		both[i].commit(t, true)
	}
	b, stop := both[0].b, errors.New("stop")
	if err := b.Defragment(t.Context(), Sweep{Pace: func(int) error { return stop }}); !errors.Is(err, stop) {
		t.Errorf("after an error of the hook: %v", err)
	}
	steps, reached := 0, int64(0)
	must.OK(t, b.Defragment(t.Context(), Sweep{
		Progress: func(done, _ int64) { reached = done },
		Pace: func(int) error {
			for _, c := range both {
				c.step(400)
				c.step(400)
				c.commit(t, true)
			}
			steps++
			return nil
		},
	}))
	if total, _ := b.Size(); steps < 5 || reached < total/2 {
		t.Errorf("%d steps have reached %d of %d bytes", steps, reached, total)
	}
	if dump(t, b) != dump(t, both[1].b) {
		t.Error("the contents differ from a file that was not defragmented")
	}
}

// The steps of a defragmentation do not wait for a commit.
func TestCopyStepDuringCommit(t *testing.T) {
	b := open(t, newPath(t), Options{NoSync: true})
	b.AppendRow(rev(2), false, []byte("row"))
	must.OK(t, advance(b))
	c := must.Get(b.defrag.newCopy())(t)
	commits := &b.db.Load().gate.commits
	commits.Lock()
	complete, err := b.defrag.copyStep(c, copyStep)
	commits.Unlock()
	if must.OK(t, err, c.to.Close()); !complete {
		t.Error("the step has not copied the whole file")
	}
}

// A step repeats only the removals of a few commits, however many a compaction has.
func TestRemovalsWaitForTheCopy(t *testing.T) {
	b := open(t, newPath(t), Options{NoSync: true})
	const rows = 10 * copyStep / 10_000
	for i := range int64(rows) {
		b.AppendRow(rev(i+2), false, make([]byte, 10_000))
	}
	must.OK(t, advance(b))
	removed := int64(0)
	must.OK(t, b.Defragment(t.Context(), Sweep{Pace: func(int) error {
		if r := b.Removals(); r.CopyBehind || r.Copied < (removed+1)*copyStep/2 {
			t.Errorf("after step %d: %+v", removed, r)
		}
		b.DeleteRows([]CheckedRow{{Revision: rev(3*removed + 2)}})
		removed++
		if must.OK(t, advance(b)); !b.Removals().CopyBehind {
			t.Error("the copy is not behind, although it has a removal to repeat")
		}
		return nil
	}}))
	if r := b.Removals(); removed < 5 || r.CopyBehind || r.Copied != 0 {
		t.Errorf("after %d steps: %+v", removed, r)
	}
}
