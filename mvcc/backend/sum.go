package backend

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"go.etcd.io/bbolt"
)

// ErrChanged is wrapped by the error of [Snapshot.VerifyWith] for a file with other contents than were written to it.
var ErrChanged = errors.New("the data on the disk have changed since they were written")

// contentSum is a checksum of the contents of all buckets except meta. It does not depend on the order in
// which they were written, so each commit updates it with its changes alone. The file contains it. So a
// member finds changes by the disk without the help of other members.
//
// It is the sum of a number for each key with its value. A change of a single value always changes the sum.
type contentSum uint64

// add adds a key with its value, and remove removes it.
func (s *contentSum) add(b Bucket, key, value []byte)    { *s += contentSum(numberOf(b, key, value)) }
func (s *contentSum) remove(b Bucket, key, value []byte) { *s -= contentSum(numberOf(b, key, value)) }

// addEntry is add for a bucket with a name. It ignores BucketMeta and unknown buckets, and never fails.
func (s *contentSum) addEntry(bucket, key, value []byte) error {
	if b := slices.Index(bucketNames[:], string(bucket)); b >= 0 && Bucket(b) != BucketMeta {
		s.add(Bucket(b), key, value)
	}
	return nil
}

// numberOf returns the number of a key with its value: a bijective function of their CRC-32, which makes sums
// of similar checksums differ.
func numberOf(b Bucket, key, value []byte) uint64 {
	crc := crc32.Update(uint32(b)<<16|uint32(len(key)), castagnoli, key)
	x := uint64(crc32.Update(crc, castagnoli, value)) + 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// metaSum is the key in [BucketMeta] of the contentSum: index and term of the position, and the sum (8 bytes
// each, big endian). Programs that do not know it, such as etcd, change the position and not the sum. Then the
// sum is invalid, and Open computes it again.
const metaSum = "coorddSum"

func putSum(tx *bbolt.Tx, s contentSum, pos Position) error {
	v := binary.BigEndian.AppendUint64(make([]byte, 0, 24), pos.Index)
	v = binary.BigEndian.AppendUint64(v, pos.Term)
	return tx.Bucket([]byte(BucketMeta.String())).Put([]byte(metaSum), binary.BigEndian.AppendUint64(v, uint64(s)))
}

// readSum returns the contentSum that the file had at its last commit, and whether it has one.
func readSum(tx *bbolt.Tx) (s contentSum, ok bool) {
	if tx.Bucket([]byte(BucketMeta.String())) == nil {
		return 0, false
	}
	return sumIn(metaOf(tx))
}

// sumIn is like readSum. meta returns the values of BucketMeta.
func sumIn(meta func(key string) []byte) (s contentSum, ok bool) {
	v := meta(metaSum)
	if len(v) != 24 {
		return 0, false
	}
	for i, key := range []string{MetaConsistentIndex, MetaTerm} {
		n := meta(key)
		if n == nil {
			n = make([]byte, 8)
		}
		if !bytes.Equal(n, v[8*i:][:8]) {
			return 0, false
		}
	}
	return contentSum(binary.BigEndian.Uint64(v[16:])), true
}

// sumOf checks all pages of a read transaction, and computes its contentSum. head is for hooks.To.
func sumOf(ctx context.Context, db *dataFile, tx *bbolt.Tx, hooks Sweep, head []byte) (sum contentSum, err error) {
	s := newSweep(ctx, db, tx, hooks)
	s.Values, s.Head, s.Entry = true, head, sum.addEntry
	s.Row = func(key, row []byte) error { sum.add(BucketKey, key, row); return nil }
	err = s.Run()
	return sum, err
}

// VerifyWith reads all data of the image, and checks its pages. It returns an error that wraps [ErrChanged] if they
// are not what was written. A file that was last written by
// another program has no checksum, and is correct.
func (s *Snapshot) VerifyWith(ctx context.Context, hooks Sweep) error {
	want, ok := readSum(s.tx)
	if !ok {
		return nil
	}
	got, err := s.opened.sum, error(nil)
	if !s.opened.summed || hooks.To != nil {
		got, err = sumOf(ctx, s.db, s.tx, hooks, s.metaPages())
	}
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err == nil && got == want:
		return nil
	case err == nil:
		err = fmt.Errorf("expected checksum %016x, found %016x", uint64(want), uint64(got))
	case !errors.Is(err, errDamaged):
		return err // of a hook, or of a copy
	}
	return fmt.Errorf("data file %s: %w: %w", s.db.Path(), ErrChanged, err)
}

// Image is like Snapshot, but does not call OnSnapshot. It is for [Snapshot.VerifyWith].
func (b *Backend) Image() (*Snapshot, error) {
	s, err := b.Snapshot()
	if err == nil {
		s.closed = func(time.Duration) {}
	}
	return s, err
}

// forgetSum removes the contentSum from a file that another member has written, so that loadSum computes it again.
// That member has verified the file before it sent it. If the checksum was wrong nevertheless, no majority had better
// data. All copies of the file would have the same wrong checksum, and their members would replace them for ever.
func (b *Backend) forgetSum() error {
	if b.o.ReadOnly {
		return nil
	}
	foreign := false
	err := b.db.Load().View(func(tx *bbolt.Tx) error {
		foreign = isForeign(readWindow(tx), b.window.member)
		return nil
	})
	if err != nil || !foreign {
		return err
	}
	return update(b.db.Load().DB, func(tx *bbolt.Tx) error {
		return tx.Bucket([]byte(BucketMeta.String())).Delete([]byte(metaSum))
	})
}

// isForeign reports whether another member has written a file. window is its value of metaWindow.
func isForeign(window []byte, member uint64) bool {
	return member != 0 && len(window) == windowLen && binary.BigEndian.Uint64(window[1:]) != member
}

// loadSum reads the contentSum of the file, or computes it if another program has changed the file.
func (b *Backend) loadSum(tx *bbolt.Tx) (err error) {
	ok := b.o.ReadOnly
	if !ok {
		b.sum, ok = readSum(tx)
	}
	if ok {
		return nil
	}
	if b.sum = b.opened.sum; !b.opened.summed {
		b.sum, err = sumOf(context.Background(), b.db.Load(), tx, Sweep{}, nil)
	}
	return err
}
