package backend

import (
	"bytes"
	"errors"
	"os"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

// A page is overwritten with zeros after its check. The reader that meets it gets an error, and the backend
// records the damage. It stops only if commits need that page.
func TestPageOverwrittenWhileOpen(t *testing.T) {
	const rows, hit = 40, 20
	value := func(main int64) []byte { return bytes.Repeat([]byte{'A' + byte(main)}, 1000) }
	row := func(b *Backend) error {
		v := b.View()
		defer v.Release()
		for main := int64(1); main <= rows; main++ {
			if _, ok := v.Row(rev(main)); !ok {
				return b.Damage()
			}
		}
		return nil
	}
	scan := func(from int64) func(*Backend) error {
		return func(b *Backend) error {
			v := b.View()
			defer v.Release()
			return scanRows(&v, rev(from), EndOf(rows), func(RowID, []byte) bool { return true })
		}
	}
	snapshot := func(b *Backend) error {
		s, err := b.Snapshot()
		if err != nil {
			return err
		}
		return s.Close()
	}
	for name, x := range map[string]struct {
		root bool // otherwise a leaf
		cut  bool // the file ends before the page, so a read of its memory faults, as after an error of the disk
		read func(*Backend) error
	}{
		"row":                {read: row},
		"unreadable row":     {read: row, cut: true},
		"scan from the leaf": {read: scan(hit)},
		"scan into the leaf": {read: scan(1)},
		"snapshot":           {read: snapshot, root: true},
	} {
		t.Run(name, func(t *testing.T) {
			b := open(t, newPath(t), Options{NoSync: true})
			for main := int64(1); main <= rows; main++ {
				b.AppendRow(rev(main), false, value(main))
			}
			b.Publish()
			must.OK(t, b.Commit(Position{Index: 1}, true))
			must.OK(t, x.read(b))

			size := b.db.Load().Info().PageSize
			page := bytes.Index(must.Get(os.ReadFile(b.Path()))(t), value(hit)) / size
			if x.root {
				page = int(b.state.Load().file.tx.Cursor().Bucket().Root())
			}
			f := must.Get(os.OpenFile(b.Path(), os.O_WRONLY, 0))(t)
			_, err := f.WriteAt(make([]byte, size), int64(page*size))
			if x.cut {
				must.OK(t, f.Truncate(int64(page*size)))
			}
			must.OK(t, errors.Join(err, f.Close()))

			for _, err := range []error{x.read(b), b.Damage()} {
				if damage, ok := errors.AsType[*DamagedError](err); !ok || damage.Path != b.Path() {
					t.Errorf("got %v, want the damage of the file", err)
				}
			}
			if err := b.Commit(Position{Index: 2}, true); (err != nil) != (x.root || x.cut) {
				t.Errorf("the next commit ends with %v", err)
			}
		})
	}
}
