package backend

import (
	"context"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"time"

	"go.etcd.io/bbolt"
)

// Snapshot is an image of the file as of one commit. It belongs to one goroutine, which must close it. While
// it is open, its pages cannot be reused, so the file may grow.
type Snapshot struct {
	db     *dataFile
	tx     *bbolt.Tx
	pos    Position
	begin  time.Time
	closed func(took time.Duration)
}

// Snapshot returns an image of the last commit. Call Commit or Flush before to include everything that was
// written. Snapshot calls [Backend.Check] first: until then each commit writes a list of free pages, and an open image would
// keep all these lists in the file.
func (b *Backend) Snapshot() (*Snapshot, error) {
	if err := b.Check(context.Background(), nil); err != nil {
		return nil, err
	}
	begin := time.Now()
	db, tx, err := b.beginRead()
	if err != nil {
		return nil, fmt.Errorf("data file %s: snapshot: %w", b.path, err)
	}
	pos, err := readPosition(tx)
	if err != nil {
		db.end(tx)
		return nil, describe(b.path, err)
	}
	return &Snapshot{db: db, tx: tx, pos: pos, begin: begin, closed: b.o.OnSnapshot}, nil
}

// Position returns the position of the data in the image.
func (s *Snapshot) Position() Position { return s.pos }

// Size returns the number of bytes that WriteTo writes.
func (s *Snapshot) Size() int64 { return s.tx.Size() }

// StorageVersion returns the version of the file's layout, or "" if it has none.
func (s *Snapshot) StorageVersion() string {
	return string(s.tx.Bucket([]byte(BucketMeta.String())).Get([]byte(MetaStorageVersion)))
}

// WriteTo writes the image, a bbolt file, to w.
func (s *Snapshot) WriteTo(w io.Writer) (int64, error) { return s.tx.WriteTo(w) }

// Close ends the snapshot. Further calls have no effect.
func (s *Snapshot) Close() error {
	if s.tx.DB() == nil {
		return nil
	}
	s.closed(time.Since(s.begin))
	s.db.end(s.tx)
	return nil
}

// beginRead starts a read transaction of the current file. The caller must end it with db.end.
func (b *Backend) beginRead() (db *dataFile, tx *bbolt.Tx, err error) {
	for {
		db = b.db.Load()
		if tx, err = db.begin(); err == nil || b.db.Load() == db {
			return db, tx, err
		}
	}
}

// OpenReads returns the number of open read transactions of the file.
func (b *Backend) OpenReads() int {
	stats := b.db.Load().Stats()
	return stats.OpenTxN
}

// Hash returns the CRC-32 (Castagnoli) over the names, keys and values of all buckets of the file, in
// order, as of the last commit. It leaves out the consistent index, the term, the storage version, the
// current window, the checksum of the contents and the mark: members with the same data may differ in
// them. It ends with ctx.Err() when ctx ends. Any goroutine.
func (b *Backend) Hash(ctx context.Context) (uint32, error) {
	return b.hash(ctx, MetaConsistentIndex, MetaTerm, MetaStorageVersion, metaWindow, metaSum, metaMark)
}

// Checksum is like Hash, but leaves out nothing.
func (b *Backend) Checksum(ctx context.Context) (uint32, error) { return b.hash(ctx) }

// hash computes the checksum without some keys of the bucket meta, and then also without BucketOutcomes.
func (b *Backend) hash(ctx context.Context, without ...string) (uint32, error) {
	if err := b.Check(ctx, nil); err != nil {
		return 0, err
	}
	db, tx, err := b.beginRead()
	if err != nil {
		return 0, fmt.Errorf("data file %s: hash: %w", b.path, err)
	}
	defer db.end(tx)
	sum := crc32.New(castagnoli)
	err = tx.ForEach(func(name []byte, bucket *bbolt.Bucket) error {
		if len(without) > 0 && string(name) == BucketOutcomes.String() {
			return nil // members of earlier releases lack it
		}
		sum.Write(name)
		meta := string(name) == BucketMeta.String()
		n := 0
		return bucket.ForEach(func(k, v []byte) error {
			if n++; n%checkEvery == 0 && ctx.Err() != nil {
				return ctx.Err()
			}
			if !meta || !slices.Contains(without, string(k)) {
				Prefetch(v)
				sum.Write(k)
				sum.Write(v)
			}
			return nil
		})
	})
	if err != nil {
		return 0, fmt.Errorf("data file %s: hash: %w", b.path, err)
	}
	return sum.Sum32(), nil
}

// checkEvery is the number of rows that Hash reads between two looks at its context.
const checkEvery = 64
