package backend

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"syscall"
	"time"

	"go.etcd.io/bbolt"
	"go.uber.org/zap"
)

// rowFill is the fill rate of pages with rows. It is high because rows are appended in order.
const rowFill = 0.9

const (
	// remapZone is the distance from the end of the memory map, in bytes, within which a commit may need a
	// larger map. One commit writes far less.
	remapZone = 1 << 30
	// remapPatience is how long such a commit may take before the shared read transaction is retired.
	remapPatience = 20 * time.Millisecond
)

// commitLoop is the committer's goroutine. It ends when jobs is closed.
func (b *Backend) commitLoop() {
	defer close(b.stopped)
	for {
		select {
		case t, ok := <-b.jobs:
			if !ok {
				return
			}
			if len(t.removed) > 0 || b.freelistsPileUp() { // bbolt may read and move any leaf to remove a row
				_ = b.CheckLeaves(context.Background()) // damage sets Err
			}
			b.awaitReplaced(t)
			parts, begin := 0, time.Now()
			for rest := t; rest != nil && b.Err() == nil; parts++ {
				b.makeRoom(rest)
				var part *batch
				part, rest = b.divide(rest)
				if b.commit(part); rest != nil && b.Err() == nil { // bbolt reuses pages only from the second commit on
					b.commit(&batch{pos: t.pos, window: t.window})
				}
			}
			b.recordRemovals(t, parts, time.Since(begin))
			close(t.done)
		case c := <-b.defrag.copies:
			c.done <- b.replaceFile(c)
		case done := <-b.trims.calls:
			b.trim()
			close(done)
		}
	}
}

// commit writes t to the file and publishes a state in which readers find it there.
func (b *Backend) commit(t *batch) {
	start := time.Now()
	leave := b.watchRemap()
	err := b.o.CommitBy(func() error { return b.write(t) })
	retired := leave()
	if err != nil {
		b.poison(err)
		if retired {
			b.renew(false)
		}
		return
	}
	pos := t.pos
	if pos.ConfState == nil {
		pos.ConfState = b.Position().ConfState
	}
	b.durable.Store(&pos)
	if err := b.renew(true); err != nil {
		b.poison(err)
		return
	}
	b.o.OnCommit(time.Since(start))
}

// write writes t in one transaction. It returns a panic of bbolt, which means a damaged file, as an error.
func (b *Backend) write(t *batch) (err error) {
	db := b.db.Load()
	tx, err := db.Begin(true)
	if err != nil {
		return err
	}
	db.AllocSize = growth(b.total.Load())
	db.NoFreelistSync = b.Checked() // without a freelist in the file, bbolt reads all leaves after a failed commit
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %v", errDamaged, p)
		}
		if err != nil {
			func() {
				defer func() { _ = recover() }() // the file is of no use any more; the first cause is reported
				_ = tx.Rollback()
			}()
		}
	}()
	sum := b.sum
	if err := fill(tx, t, &sum); err != nil {
		return err
	}
	mark := cmp.Or(t.mark, b.mark)
	if err := putMark(tx, mark); err != nil {
		return err
	}
	if err := tx.Commit(); err != nil {
		return err
	}
	b.sum, b.mark = sum, mark
	if l := b.defrag.log.Load(); l != nil {
		l.add(t)
	}
	stats := tx.Stats()
	b.o.OnPhases(stats.GetRebalanceTime(), stats.GetSpillTime(), stats.GetWriteTime())
	return nil
}

// fill writes the contents of t to tx, and updates the checksum of the contents of the file.
func fill(tx *bbolt.Tx, t *batch, sum *contentSum) error {
	rows := tx.Bucket([]byte(BucketKey.String()))
	rows.FillPercent = rowFill
	key := EncodeRowKey(RowID{}) // allocated once; bbolt copies keys
	for i := range t.rows {
		r := &t.rows[i]
		key = EncodeRowKey(RowID{r.rev, r.tombstone})
		if err := rows.Put(key.Bytes(), r.row); err != nil {
			return err
		}
		sum.add(BucketKey, key.Bytes(), r.row)
	}
	if err := replay(tx, t.removed, t.changes, sum); err != nil {
		return err
	}
	if err := putWindow(tx, t.window); err != nil {
		return err
	}
	if err := putPosition(tx, t.pos); err != nil {
		return err
	}
	return putSum(tx, *sum, t.pos)
}

// replay removes rows and changes small buckets in tx, and updates the checksum of the contents.
func replay(tx *bbolt.Tx, removed []RowID, changes []change, sum *contentSum) error {
	rows := tx.Bucket([]byte(BucketKey.String())).Cursor()
	for _, id := range removed {
		key := EncodeRowKey(id)
		if err := remove(rows, BucketKey, key.Bytes(), sum); err != nil {
			return err
		}
	}
	for _, c := range changes {
		bucket := tx.Bucket([]byte(c.bucket.String()))
		if err := remove(bucket.Cursor(), c.bucket, c.key, sum); err != nil {
			return err
		}
		if c.deletion {
			continue
		}
		if err := bucket.Put(c.key, c.value); err != nil {
			return err
		}
		if c.bucket != BucketMeta {
			sum.add(c.bucket, c.key, c.value)
		}
	}
	return nil
}

// remove removes a key if it exists.
func remove(c *bbolt.Cursor, b Bucket, key []byte, sum *contentSum) error {
	k, v := c.Seek(key)
	if !bytes.Equal(k, key) {
		return nil
	}
	if b != BucketMeta {
		sum.remove(b, k, v)
	}
	return c.Delete()
}

func putPosition(tx *bbolt.Tx, pos Position) error {
	meta := tx.Bucket([]byte(BucketMeta.String()))
	if err := meta.Put([]byte(MetaConsistentIndex), binary.BigEndian.AppendUint64(nil, pos.Index)); err != nil {
		return err
	}
	if err := meta.Put([]byte(MetaTerm), binary.BigEndian.AppendUint64(nil, pos.Term)); err != nil {
		return err
	}
	if pos.ConfState == nil {
		return nil
	}
	return meta.Put([]byte(MetaConfState), pos.ConfState)
}

// renew replaces the read transaction of the state. written means that the sealed batch is in the file.
func (b *Backend) renew(written bool) error {
	file, err := newFileView(b.db.Load())
	if err != nil {
		return err
	}
	b.measure(file.tx)
	b.mu.Lock()
	old := b.state.Load()
	next := &state{tail: old.tail, file: file}
	if !written {
		next.sealed = old.sealed
	}
	b.state.Store(next)
	b.mu.Unlock()
	old.file.dispose()
	return nil
}

// dispose releases a file view that is no longer part of the state.
func (f *fileView) dispose() {
	f.retire()
	close(f.replaced)
}

// retire releases the owner's reference to f, once. New readers wait until f is replaced.
func (f *fileView) retire() {
	if f.retired.CompareAndSwap(false, true) {
		f.release()
	}
}

// measure updates the sizes of the file, as of tx, and of the memory map, which grows with the file.
func (b *Backend) measure(tx *bbolt.Tx) {
	total := tx.Size()
	db := b.db.Load()
	stats := db.Stats()
	free := int64(stats.FreePageN+stats.PendingPageN) * int64(db.Info().PageSize)
	b.trims.freed += int64(stats.PendingPageN) * int64(db.pageSize)
	b.pending.Store(int64(stats.PendingPageN) * int64(db.pageSize))
	b.total.Store(total)
	b.inUse.Store(max(total-free, 0))
	b.mapped = max(b.mapped, mapSize(total))
}

// mapSize returns the size of bbolt's memory map for size bytes: a power of two up to 1 GiB, then whole GiB.
func mapSize(size int64) int64 {
	for n := int64(32 << 10); n <= 1<<30; n *= 2 {
		if size <= n {
			return n
		}
	}
	return (size + 1<<30 - 1) &^ (1<<30 - 1)
}

// growth returns the number of bytes that a full file of the given size grows by. A file with little data
// stays small. All others rarely need the flush with which bbolt changes their size.
func growth(size int64) int {
	const small = 512 << 10
	if size < small {
		return small
	}
	return 16 << 20
}

// watchRemap is called before a commit, and the returned function after it. A commit that may have to move
// the memory map, and takes long, may be waiting for readers. Then the current file view is retired, bulk
// work makes no pauses, and leave returns true.
func (b *Backend) watchRemap() (leave func() (retired bool)) {
	if b.total.Load()+remapZone < b.mapped {
		return func() bool { return false }
	}
	file := b.state.Load().file
	hurried := make(chan func(), 1) // gets the end of the hurry
	timer := time.AfterFunc(remapPatience, func() {
		file.retire()
		hurried <- b.o.Pacer.Hurry()
	})
	return func() bool {
		if timer.Stop() {
			return false
		}
		end := <-hurried
		end()
		return true
	}
}

// poison records the error after which nothing more is written.
func (b *Backend) poison(cause error) {
	hint := "the data is safe in the log: see what is wrong with the disk, then start the member again"
	switch {
	case errors.Is(cause, syscall.ENOSPC), errors.Is(cause, syscall.EDQUOT):
		hint = "make room on the disk, then start the member again"
	case errors.Is(cause, errDamaged):
		hint = adviceDamaged
	}
	b.fail(fmt.Errorf("data file %s: commit failed: %w; %s", b.path, cause, hint))
}

// fail sets the result of Err, unless it is set.
func (b *Backend) fail(err error) {
	if b.err.CompareAndSwap(nil, &err) {
		b.o.Logger.Error("cannot write to the data file any more", zap.Error(err))
		close(b.fatal)
	}
}
