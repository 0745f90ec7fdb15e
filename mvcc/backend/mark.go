package backend

import (
	"encoding/binary"

	"go.etcd.io/bbolt"
)

// metaMark is the key in [BucketMeta] of the mark: the checksum of the saved index (8 bytes, big
// endian), and a copy of the value of metaSum. Each commit renews the copy. A program that does not
// know the mark changes the position or the contents without it, and so makes the mark invalid.
//
// So a valid mark proves that the file has had the rows of that index. Since then, only this
// package has changed it, by new rows and compactions.
const metaMark = "coorddIndex"

// metaOf returns a function that reads the keys of BucketMeta in tx.
func metaOf(tx *bbolt.Tx) func(key string) []byte {
	meta := tx.Bucket([]byte(BucketMeta.String()))
	return func(key string) []byte { return meta.Get([]byte(key)) }
}

// readMark returns the valid mark of a file, or 0.
func readMark(meta func(key string) []byte) uint64 {
	v, sum := meta(metaMark), meta(metaSum)
	position := string(meta(MetaConsistentIndex)) + string(meta(MetaTerm))
	if len(v) != 8+24 || string(v[8:]) != string(sum) || string(sum[:16]) != position {
		return 0
	}
	return binary.BigEndian.Uint64(v)
}

// putMark writes a mark, unless it is 0. It must be called after putSum.
func putMark(tx *bbolt.Tx, mark uint64) error {
	if mark == 0 {
		return nil
	}
	v := append(binary.BigEndian.AppendUint64(nil, mark), metaOf(tx)(metaSum)...)
	return tx.Bucket([]byte(BucketMeta.String())).Put([]byte(metaMark), v)
}
