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

// disk is a file in memory that records its writes and syncs.
type disk struct {
	data  []byte
	calls string // l = a write of the list, m = of a meta page, s = a sync
	fail  int    // the call that fails, from 1 on
}

func (d *disk) call(name string) error {
	if d.calls += name; len(d.calls) == d.fail {
		return errFaulty
	}
	return nil
}

func (d *disk) sync() error { return d.call("s") }

// WriteAt leaves garbage if it fails.
func (d *disk) WriteAt(p []byte, at int64) (int, error) {
	name := "l"
	if at < 2*int64(os.Getpagesize()) {
		name = "m"
	}
	err := d.call(name)
	if err != nil {
		p = bytes.Repeat([]byte{0xAA}, len(p))
	}
	d.data = append(d.data, make([]byte, max(int(at)+len(p)-len(d.data), 0))...)
	return copy(d.data[at:], p), err
}

// freelistFiles returns files with scattered free pages, with a list of several pages, and with no free page.
func freelistFiles(t *testing.T) [][]byte {
	rng := newRand(t)
	few, _ := scattered(t, rng, 300<<10, mixed(rng))
	many, keys := scattered(t, rng, 4<<20, mixed(rng))
	remove(t, many, keys[100:])
	full := newBolt(t)
	fill(t, full, RowBucket, 4, 10_000)
	none := imageOf(t, full)
	// The first commit has freed pages 2 and 3. The root bucket, which is the last page, moves there and takes both.
	f := must.Value(fileOf(none))
	root := f.peek(First)
	copy(root, f.peek(f.root))
	native.PutUint64(root, First)
	native.PutUint32(root[12:], 1)
	m := f.peek(f.meta.txid() % 2).meta()
	native.PutUint64(m[16:], First)
	native.PutUint64(m[40:], f.root)
	native.PutUint64(m[56:], m.checksum())
	return [][]byte{imageOf(t, few), imageOf(t, many), none[:f.root*f.pageSize]}
}

// checkWithBolt fails unless each page is either in use or on the freelist.
func checkWithBolt(t *testing.T, data []byte) {
	path := filepath.Join(t.TempDir(), "db")
	must.OK(t, os.WriteFile(path, data, 0o600))
	tx, _ := begin(t, openBolt(t, path, bbolt.Options{ReadOnly: true}))
	for err := range tx.Check() {
		t.Error(err)
	}
}

// The list has exactly the free pages. A failure at any step leaves the contents as they were.
func TestWriteFreelist(t *testing.T) {
	testenv.SkipSequential(t)
	const calls = "slsms"
	for _, data := range freelistFiles(t) {
		want, _, err := walked(data)
		must.OK(t, err)
		for range 3 { // the first time, the file has no freelist
			var d *disk
			s := must.Value(surveyed(data))
			for fail := 1; fail <= len(calls)+1; fail++ {
				d = &disk{data: bytes.Clone(data), fail: fail}
				err := s.WriteFreelist(d, d.sync)
				if d.calls != calls[:min(fail, len(calls))] || (err == nil) != (fail > len(calls)) {
					t.Fatalf("call %d fails: the calls are %q: %v", fail, d.calls, err)
				}
				if got, _, err := walked(d.data); err != nil || got != want {
					t.Fatalf("call %d fails: the contents have changed: %v", fail, err)
				}
			}
			data = d.data
			if f := must.Value(fileOf(data)); !f.HasFreelist() || f.meta.txid() != s.meta.txid()+1 {
				t.Fatal("the list is not in the last commit")
			}
			checkWithBolt(t, data)
		}
	}
}

// A file needs no other pages than the used ones, and bbolt has all others as free.
func TestUsed(t *testing.T) {
	for _, noList := range []bool{true, false} {
		rng := newRand(t)
		db, keys := scattered(t, rng, 600<<10, mixed(rng))
		earlier, _ := begin(t, db)
		db.NoFreelistSync = noList
		remove(t, db, keys[:len(keys)/2])
		tx, f := begin(t, db)
		used, end, err := Used(tx, f)
		must.OK(t, err)
		for id := First; id < end; id++ {
			if info := must.Value(tx.Page(int(id))); used.has(id) == (info.Type == "free") {
				t.Fatalf("page %d has the type %s, and is used: %t", id, info.Type, used.has(id))
			}
		}
		if _, _, err := Used(earlier, f); err == nil {
			t.Error("an earlier commit is accepted")
		}
	}
}
