package backend

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"runtime/debug"
	"time"

	"go.etcd.io/bbolt"

	"github.com/coordd/coordd/pkg/schedule"
)

// ErrChanged is wrapped by the error of [Snapshot.Verify] for a file with other contents than were written to it.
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
	meta := tx.Bucket([]byte(BucketMeta.String()))
	if meta == nil {
		return 0, false
	}
	v := meta.Get([]byte(metaSum))
	pos, err := readPosition(tx)
	if err != nil || len(v) != 24 || binary.BigEndian.Uint64(v) != pos.Index || binary.BigEndian.Uint64(v[8:]) != pos.Term {
		return 0, false
	}
	return contentSum(binary.BigEndian.Uint64(v[16:])), true
}

// sumOf computes the contentSum of a file. pauses may be nil. It returns a panic of bbolt, which means a damaged
// file, as an error.
func sumOf(ctx context.Context, tx *bbolt.Tx, pauses *schedule.Pauses) (s contentSum, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %v", errDamaged, p)
		}
	}()
	for b := range bucketCount {
		bucket := tx.Bucket([]byte(b.String()))
		if b == BucketMeta || bucket == nil {
			continue
		}
		n := 0
		c := bucket.Cursor()
		for k, v := c.First(); k != nil; k, v = c.Next() {
			if n++; n%checkEvery == 0 {
				if pauses != nil {
					pauses.Check(ctx)
				}
				if ctx.Err() != nil {
					return 0, context.Cause(ctx)
				}
			}
			Prefetch(v)
			s.add(b, k, v)
		}
	}
	return s, nil
}

// Verify reads all data of the image. It returns an error that wraps [ErrChanged] if they are not what was
// written. pauses, if it is not nil, leaves processor time to others. A file that was last written by another
// program has no checksum, and is correct. Verify calls [Backend.Check] first.
func (s *Snapshot) Verify(ctx context.Context, pauses *schedule.Pauses) error {
	want, ok := readSum(s.tx)
	if !ok {
		return nil
	}
	got, err := sumOf(ctx, s.tx, pauses)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err == nil && got != want {
		err = fmt.Errorf("expected checksum %016x, found %016x", uint64(want), uint64(got))
	}
	if err != nil {
		return fmt.Errorf("data file %s: %w: %w", s.db.Path(), ErrChanged, err)
	}
	return nil
}

// Image is like Snapshot, but does not call OnSnapshot. It is for [Snapshot.Verify].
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
	if b.o.ReadOnly || b.window.member == 0 {
		return nil
	}
	foreign := false
	err := b.db.Load().View(func(tx *bbolt.Tx) error {
		v := readWindow(tx)
		foreign = len(v) == windowLen && binary.BigEndian.Uint64(v[1:]) != b.window.member
		return nil
	})
	if err != nil || !foreign {
		return err
	}
	return update(b.db.Load().DB, func(tx *bbolt.Tx) error {
		return tx.Bucket([]byte(BucketMeta.String())).Delete([]byte(metaSum))
	})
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
	if u := b.unchecked.Load(); u != nil { // bbolt is going to read all leaves
		if err := u.checkAll(context.Background(), nil); err != nil {
			return err
		}
	}
	b.sum, err = sumOf(context.Background(), tx, nil)
	return err
}
