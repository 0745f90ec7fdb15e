package pages

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// A snapshot may come from a machine with another page size. After an odd transaction, the freelist replaces its newer
// meta page, which a crash may tear.
func TestSnapshotsOfAllPageSizes(t *testing.T) {
	const metaWrite = 4 // among the calls of a disk
	for _, size := range []int{1 << 10, 4 << 10, 16 << 10, 64 << 10} {
		db := openBolt(t, filepath.Join(t.TempDir(), "db"), bbolt.Options{PageSize: size, NoFreelistSync: true})
		fill(t, db, "inline", 3, 30)
		fill(t, db, RowBucket, 100, size/5)
		for rows := 5; rows <= 6; rows++ { // an even and an odd transaction
			fill(t, db, RowBucket, rows, 2*size)
			var image bytes.Buffer
			must.OK(t, db.View(func(tx *bbolt.Tx) error { _, err := tx.WriteTo(&image); return err }))
			want, _, err := walked(image.Bytes())
			must.OK(t, err)
			for _, fail := range []int{0, metaWrite} {
				d := &disk{data: bytes.Clone(image.Bytes()), fail: fail}
				if err := must.Value(surveyed(image.Bytes())).WriteFreelist(d, d.sync); (err == nil) != (fail == 0) {
					t.Fatalf("pages of %d bytes, call %d fails: %v", size, fail, err)
				}
				s := NewSweep(t.Context(), must.Value(fileOf(d.data)), Hooks{})
				if got, err := summed(&s.Walk, s.Run); err != nil || got != want || s.HasFreelist() != (fail == 0) {
					t.Fatalf("pages of %d bytes, call %d fails: wrong contents or freelist: %v", size, fail, err)
				}
				if fail == 0 { // Tx.Check reports the torn page itself
					checkWithBolt(t, d.data)
				}
			}
		}
	}
}

// A list with more entries than the header can count is read from bbolt, and written for it.
func TestLongFreelist(t *testing.T) {
	testenv.SkipSequential(t)
	db := openBolt(t, filepath.Join(t.TempDir(), "db"), bbolt.Options{PageSize: minPageSize})
	fill(t, db, RowBucket, 1, (maxFreeInCount+1000)*minPageSize)
	fill(t, db, RowBucket, 10, 500)
	d := &disk{data: imageOf(t, db)}
	_, used, err := walked(d.data)
	must.OK(t, err)
	s := must.Value(surveyed(d.data))
	for id := First; id < s.End; id++ {
		if !used.has(id) {
			t.Fatalf("page %d is neither in a bucket nor on the list", id)
		}
	}
	must.OK(t, s.WriteFreelist(d, d.sync))
	checkWithBolt(t, d.data)
}

func TestEmptyFileIsThatOfBbolt(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	must.OK(t, must.Value(bbolt.Open(path, 0o600, &bbolt.Options{PageSize: 4 << 10})).Close())
	if !bytes.HasPrefix(must.Value(os.ReadFile(path)), EmptyFile(4<<10)) {
		t.Error("bbolt initializes a file with other bytes")
	}
}
