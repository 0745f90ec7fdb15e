package backend

import (
	"bytes"
	"errors"
	"io"
	"os"
	"strings"
	"sync"
	"testing"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/coordd/coordd/internal/test/must"
)

// memberWithRows returns the backend of a member with rows in several leaves. Row 100 begins with "needle".
func memberWithRows(t *testing.T, o Options) *Backend {
	o.Member, o.NoSync = 7, true
	b := open(t, newPath(t), o)
	for main := int64(2); main < 300; main++ {
		row := make([]byte, 200)
		if main == 100 {
			copy(row, "needle")
		}
		b.AppendRow(rev(main), false, row)
	}
	must.OK(t, advance(b))
	return b
}

// invert inverts the bits of mask in the byte of a file that find returns.
func invert(t *testing.T, path string, mask byte, find func(data []byte) int) {
	data := must.Get(os.ReadFile(path))(t)
	f, at := must.Get(os.OpenFile(path, os.O_WRONLY, 0))(t), find(data)
	_, err := f.WriteAt([]byte{data[at] ^ mask}, int64(at))
	must.OK(t, err, f.Close())
}

// bbolt's own rollback would meet the damaged page, and end the process.
func TestFailedCommitBesideDamage(t *testing.T) {
	for cause, prepare := range map[error]func(b *Backend){
		bolterrors.ErrMaxSizeReached: func(b *Backend) { b.db.Load().MaxSize = 1 },
		os.ErrClosed: func(b *Backend) {
			b.db.Load().last.Store(nil) // or the check before the commit would fail
			must.OK(t, b.db.Load().file.Close())
		},
	} {
		b := memberWithRows(t, Options{})
		invert(t, b.Path(), 1, func(data []byte) int { return bytes.Index(data, []byte("needle")) &^ (newPageSize - 1) })
		prepare(b)
		b.AppendRow(rev(400), false, make([]byte, 1<<20))
		if err := advance(b); err == nil || !strings.Contains(err.Error(), cause.Error()) || b.Damage() != nil {
			t.Errorf("the commit ends with %v, want %v", err, cause)
		}
	}
}

// A changed key of a branch may leave all rows readable. A commit would turn it into damage of the rows.
func TestChangedKeyOfBranchIsDamage(t *testing.T) {
	b := memberWithRows(t, Options{})
	b.Put(BucketAlarm, []byte("without a value"), []byte{})
	must.OK(t, advance(b))
	want := contents(t, b.View())
	var root int
	must.OK(t, b.db.Load().View(func(tx *bbolt.Tx) error {
		root = int(tx.Bucket([]byte(BucketKey.String())).Root())
		return nil
	}))
	var first RowID
	invert(t, b.Path(), 1, func(data []byte) int {
		element := root*newPageSize + pageHeader + 16 // the second one
		key := element + int(native.Uint32(data[element:]))
		first, _ = DecodeRowKey(data[key:][:17])
		return key + 8 // '_' becomes '^', so the keys stay in order
	})
	before := must.Get(os.ReadFile(b.Path()))(t)

	b.DeleteRows(checked([]RowID{first}))
	must.OK(t, named(advance(b), b.Path()))
	_ = b.Close() // it returns the damage again
	if !bytes.Equal(must.Get(os.ReadFile(b.Path()))(t), before) {
		t.Error("the commit has changed the file")
	}
	_, err := Open(b.Path(), Options{Member: 7})
	must.OK(t, named(err, b.Path()))

	// Tools report the damage, and can rescue all rows.
	for _, values := range []bool{false, true} {
		reader := open(t, b.Path(), Options{ReadOnly: true, ReadValues: values})
		image := must.Get(reader.Image())(t)
		if err := image.Verify(t.Context(), Sweep{}); !errors.Is(err, ErrChanged) {
			t.Errorf("the verification returns %v", err)
		}
		must.OK(t, image.Close(), reader.Close())
	}
	must.OK(t, AcceptContents(b.Path(), Options{NoSync: true}))
	b = open(t, b.Path(), Options{NoSync: true})
	expect(t, contents(t, b.View()), want...)
	if _, ok := b.Get(BucketAlarm, []byte("without a value")); !ok {
		t.Error("the alarm is lost")
	}
	b.DeleteRows(checked([]RowID{first}))
	must.OK(t, advance(b))
	image := must.Get(b.Image())(t)
	must.OK(t, image.Verify(t.Context(), Sweep{}), image.Close())
}

// A commit frees the pages that the header of the freelist names.
func TestCommitChecksFreelist(t *testing.T) {
	var o Options
	o.Limits.FreelistFrom = 1
	b := memberWithRows(t, o)
	must.OK(t, b.Close())
	b = open(t, b.Path(), o)
	invert(t, b.Path(), 8, func(data []byte) int {
		return int(native.Uint64([]byte(b.db.Load().last.Load().freelist))) * newPageSize
	})
	must.OK(t, named(advance(b), b.Path()))
}

// Tools that know the member must not take a damaged position for a write of etcd, which has no checksum.
func TestPositionOfReadOnlyFile(t *testing.T) {
	b := memberWithRows(t, Options{})
	must.OK(t, b.Close())
	invert(t, b.Path(), 4, func(data []byte) int {
		return bytes.Index(data, []byte(MetaConsistentIndex)) + len(MetaConsistentIndex) + 7
	})
	if _, err := Open(b.Path(), Options{Member: 7, ReadOnly: true}); !errors.Is(err, ErrChanged) {
		t.Error(err)
	}
}

// A device may return wrong bytes only once. That is no damage, but a copy that has got them must fail.
func TestOneFailedReadIsNoDamage(t *testing.T) {
	for _, to := range []io.Writer{nil, io.Discard} {
		b := memberWithRows(t, Options{})
		at := bytes.Index(must.Get(os.ReadFile(b.Path()))(t), []byte("needle"))
		flip := func() { invert(t, b.Path(), 1, func([]byte) int { return at }) }
		flip()
		restore, image := sync.OnceFunc(flip), must.Get(b.Image())(t)
		err := image.Verify(t.Context(), Sweep{To: to, Progress: func(done, size int64) {
			if done == size {
				restore()
			}
		}})
		if must.OK(t, image.Close(), b.Damage()); (err != nil) != (to != nil) || errors.Is(err, ErrChanged) {
			t.Errorf("with the copy %v: %v", to, err)
		}
	}
}
