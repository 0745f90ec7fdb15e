package backend

import (
	"encoding/binary"
	"errors"
	"io"
	"os"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/coordd/coordd/internal/test/must"
)

// Another version of bbolt may keep a key in a branch after the removal of its row. That is no damage.
func TestSurveyFallsBackToFullCheck(t *testing.T) {
	path := newPath(t)
	b := open(t, path, quick())
	for main := int64(2); main < 2000; main += 2 {
		b.AppendRow(rev(main), false, make([]byte, 1700))
	}
	must.OK(t, advance(b))
	saveIndex(t, b, "index")
	want, size := contents(t, b.View()), uint64(b.db.Load().pageSize)
	var root uint64
	must.OK(t, b.db.Load().View(func(tx *bbolt.Tx) error {
		root = uint64(tx.Bucket([]byte(BucketKey.String())).Root())
		return nil
	}))
	must.OK(t, b.Close())

	data, err := os.ReadFile(path)
	must.OK(t, err)
	e := data[root*size+pageHeader+16:] // the second element
	key := e[native.Uint32(e):]
	if native.Uint16(data[native.Uint64(e[8:])*size+8:]) != flagBranch {
		t.Skip("with pages of this size, the tree has only one branch")
	}
	binary.BigEndian.PutUint64(key, binary.BigEndian.Uint64(key)-1)
	must.OK(t, os.WriteFile(path, data, 0o600))

	if b = open(t, path, quick()); !b.Checked() {
		t.Error("Open has skipped leaves")
	}
	_, err = b.WriteIndex(t.Context(), func(io.Writer) error { return nil })
	if err == nil || errors.Is(err, errDamaged) || b.Err() != nil {
		t.Errorf("WriteIndex: %v; the backend: %v", err, b.Err())
	}
	expect(t, contents(t, b.View()), want...)
	must.OK(t, b.Defragment(t.Context()))
	saveIndex(t, b, "index")
}
