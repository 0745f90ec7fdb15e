package watch

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/mvcc"
	"github.com/coordd/coordd/mvcc/backend"
)

// damagedDB returns a store that was opened with its saved index. The row of the key "k10" is in a damaged leaf that
// nothing has checked yet.
func damagedDB(t *testing.T) *db {
	path := filepath.Join(t.TempDir(), "db")
	d := &db{}
	d.openStore(t, path)
	for i := range 50 {
		d.txn(op{key: fmt.Sprint("k", i), value: strings.Repeat("v", 500)})
	}
	must.OK(t, d.backend.Commit(backend.Position{Index: 1, Term: 1}, true))
	image := d.store.IndexToSave(1)
	must.OK(t, image.Write(t.Context()))
	image.Mark()
	must.OK(t, d.backend.Commit(backend.Position{Index: 2, Term: 1}, true))
	must.OK(t, d.backend.InstallIndex())
	must.OK(t, d.backend.Close())

	data, err := os.ReadFile(path)
	must.OK(t, err)
	must.OK(t, os.WriteFile(path, bytes.ReplaceAll(data, []byte("\x0a\x03k10"), []byte("\x0f\x03k10")), 0o600))
	d.backend, err = backend.Open(path, backend.Options{CheckRow: mvcc.CheckRow})
	must.OK(t, err)
	d.store, err = mvcc.Open(d.backend, mvcc.Options{})
	must.OK(t, err)
	d.hub = New(d.store, Options{})
	t.Cleanup(d.close)
	return d
}

// A watcher gets no event without its previous pair if that cannot be read. Other streams get the event.
func TestDamagedPreviousPair(t *testing.T) {
	for _, lagging := range []bool{false, true} {
		d := damagedDB(t)
		rev := d.store.Revision() + 1
		if lagging {
			d.put("k10", "new")
		}
		created := fmt.Sprintf("0@%d created", d.store.Revision())
		plain, withPrev := d.open(StreamOptions{}), d.open(StreamOptions{})
		create(t, withPrev, CreateOptions{Key: []byte("k10"), Start: rev, PrevKV: true})
		create(t, plain, CreateOptions{Key: []byte("k10"), Start: rev})
		if !lagging {
			d.put("k10", "new")
		}
		got, err := withPrev.Next(within10s(t))
		if err == nil && len(got) == 1 && got[0].Created {
			got, err = withPrev.Next(within10s(t))
		}
		if err == nil || !errors.As(err, new(mvcc.Damage)) {
			t.Errorf("lagging %t: %d responses, error %v", lagging, len(got), err)
		}
		want(t, plain, created, fmt.Sprintf("0@%d k10=new@%[1]d", rev))
	}
}
