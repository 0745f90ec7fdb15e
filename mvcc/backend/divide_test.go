package backend

import (
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/pace"
)

var (
	freelistFrom  = int(pace.DefaultLimits().FreelistFrom)
	maxCopied     = pace.DefaultLimits().MaxCopied
	maxRemoved    = pace.DefaultLimits().MaxRemoved
	firstRemovals = pace.DefaultLimits().FirstRows
)

// The removal of every other row rewrites all pages. With little space, the file grows by less than that space, and
// the compaction ends only with the last commit.
func TestRemovalOnFullDisk(t *testing.T) {
	testenv.SkipLong(t)
	const free = 1 << 20
	for _, size := range []int{200, 50_000} {
		var b *Backend
		finished := 0
		b = open(t, newPath(t), Options{
			NoSync: true, FreeSpace: func(string) (int64, error) { return free, nil },
			// A read within CommitBy could wait for the end of that commit.
			OnCommit: func(time.Duration) {
				if b == nil {
					return
				}
				if _, ok := b.Get(BucketMeta, []byte(MetaFinishedCompactRev)); ok {
					finished++
				}
			},
		})
		var doomed []RowID
		for i := range int64(6 * free / size / 2) {
			b.AppendRow(rev(2*i+1), false, make([]byte, size))
			b.AppendRow(rev(2*i+2), false, make([]byte, size))
			doomed = append(doomed, RowID{Revision: rev(2*i + 1)})
		}
		if err := b.Commit(Position{Index: 1}, true); err != nil {
			t.Fatal(err)
		}
		before, _ := b.Size()
		reader := b.View() // as for the checksum after a compaction
		time.AfterFunc(100*time.Millisecond, reader.Release)
		b.DeleteRows(checked(doomed))
		b.Put(BucketMeta, []byte(MetaFinishedCompactRev), []byte("end"))
		if err := b.Commit(Position{Index: 2}, true); err != nil {
			t.Fatal(err)
		}
		if after, _ := b.Size(); after-before > free {
			t.Errorf("rows of %d bytes: the file has grown by %d bytes", size, after-before)
		}
		left := len(contents(t, b.View()))
		if _, ok := b.Get(BucketMeta, []byte(MetaFinishedCompactRev)); !ok || finished != 1 || left != len(doomed) {
			t.Errorf("%d rows are left, want %d; ended: %t, %d commits early", left, len(doomed), ok, finished-1)
		}
	}
}

// With any amount of space, one commit copies only a bounded part of the rows beside the removed ones.
func TestRemovalOfLargeRows(t *testing.T) {
	const size = 256 << 10
	rows := maxRemoved / size * 3 / 2
	b := open(t, newPath(t), Options{NoSync: true, FreeSpace: func(string) (int64, error) { return 1 << 50, nil }})
	row := make([]byte, size)
	var doomed []RowID
	for i := range rows {
		if b.AppendRow(rev(i+1), false, row); i%4 == 0 {
			doomed = append(doomed, RowID{Revision: rev(i + 1)})
		}
	}
	must.OK(t, b.Commit(Position{Index: 1}, true))
	before, _ := b.Size()
	b.DeleteRows(checked(doomed))
	must.OK(t, b.Commit(Position{Index: 2}, true))
	if after, used := b.Size(); after-before > maxCopied*5/4 || used > before*4/5 {
		t.Errorf("the file has grown from %d to %d bytes, of which %d are used", before, after, used)
	}
	var rest []RowID
	for i := range rows {
		if i%4 != 0 {
			rest = append(rest, RowID{Revision: rev(i + 1)})
		}
	}
	if n := int64(b.removable(checked(rest), maxCopied)); n*size < maxRemoved || n*size > maxRemoved+size {
		t.Errorf("one commit removes %d of %d rows that follow each other", n, len(rest))
	}
}

// The last batch of removals stays known until its compaction ends, so a compaction can resume at the speed that it
// had reached.
func TestRemovalsAfterPause(t *testing.T) {
	b := open(t, newPath(t), Options{NoSync: true})
	var index uint64
	commit := func(removes bool, rows int) {
		t.Helper()
		index++
		before := b.Removals().Last
		must.OK(t, b.Commit(Position{Index: index}, true))
		got := b.Removals()
		took := got.Last.TotalTime - before.TotalTime
		if got.Queued != 0 || got.Last.Rows != rows || rows > 0 && got.Last.Commits != 1 || took > 0 != removes {
			t.Errorf("after commit %d: %+v, want %d rows in one commit; removals took %v", index, got, rows, took)
		}
	}
	var doomed []RowID
	for i := range int64(firstRemovals) {
		b.AppendRow(rev(i+1), false, []byte("row"))
		doomed = append(doomed, RowID{Revision: rev(i + 1)})
	}
	commit(false, 0)
	b.DeleteRows(checked(doomed))
	commit(true, firstRemovals)
	b.AppendRow(rev(int64(firstRemovals)+1), false, []byte("row"))
	commit(false, firstRemovals)
	b.Put(BucketMeta, []byte(MetaFinishedCompactRev), []byte("end"))
	commit(false, 0)
}

// Bulk work pauses, except while the committer waits for readers. A scrub or a snapshot has a job of its own, and
// holds freed pages like a background sweep.
func TestAwaitedWorkDoesNotPause(t *testing.T) {
	const step = time.Millisecond
	for name, work := range map[string]func(*testing.T, *Backend){
		"background sweep": func(t *testing.T, b *Backend) {
			v := b.View()
			defer v.Release()
			_, err := v.SumRows(b.Background(t.Context()), 0, rev(1), func(RowID, []byte) (bool, error) {
				<-time.After(step)
				return true, nil
			})
			must.OK(t, err)
		},
		"job of its own": func(t *testing.T, b *Backend) {
			hook := b.o.Pacer.Hook(t.Context())
			<-time.After(step)
			b.o.Pacer.Flushed(time.Second)
			must.OK(t, hook(1))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := open(t, newPath(t), Options{NoSync: true})
				b.AppendRow(rev(1), false, []byte("row"))
				b.Publish()
				pauses := func() bool {
					begin := time.Now()
					work(t, b)
					return time.Since(begin) > step
				}
				if !b.await(func() bool { return !pauses() }) {
					t.Error("it pauses while the committer waits")
				}
				if !pauses() {
					t.Error("it does not pause afterwards")
				}
			})
		})
	}
}

// A long commit near the end of the memory map may be waiting for readers, too.
func TestRemapHurriesReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := open(t, newPath(t), Options{NoSync: true, InitialMmap: 1})
		pauses := func() bool {
			ctx, begin := b.Background(t.Context()), time.Now()
			<-time.After(time.Millisecond)
			must.OK(t, pace.Yield(ctx))
			return time.Since(begin) > time.Millisecond
		}
		leave := b.watchRemap()
		early := pauses()
		<-time.After(remapTimeout)
		late := pauses()
		if leave() {
			must.OK(t, b.renew(false))
		}
		if after := pauses(); !early || late || !after {
			t.Errorf("a sweep pauses: early in the commit %t, late in it %t, after it %t", early, late, after)
		}
	})
}

// The page that names the buckets is damaged between two commits. The estimate for a removal reads it first.
func TestRemovalBelowDamagedRoot(t *testing.T) {
	b := open(t, newPath(t), Options{NoSync: true})
	for i := range int64(8) {
		b.AppendRow(rev(i+1), false, make([]byte, maxCopied/4))
	}
	must.OK(t, b.Commit(Position{Index: 1}, true))
	root, size := int64(b.state.Load().file.tx.Cursor().Bucket().Root()), b.db.Load().Info().PageSize
	f := must.Get(os.OpenFile(b.Path(), os.O_WRONLY, 0))(t)
	_, err := f.WriteAt(make([]byte, size), root*int64(size))
	must.OK(t, errors.Join(err, f.Close()))
	b.DeleteRows(checked([]RowID{{Revision: rev(1)}, {Revision: rev(5)}}))
	if err := b.Commit(Position{Index: 2}, true); !errors.Is(err, errDamaged) {
		t.Errorf("the commit has returned %v", err)
	}
}

func checked(ids []RowID) (rows []CheckedRow) {
	for _, id := range ids {
		rows = append(rows, CheckedRow{RowID: id})
	}
	return rows
}
