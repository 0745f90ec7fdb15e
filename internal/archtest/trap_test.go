package archtest

import (
	"strings"
	"testing"
	"testing/fstest"
)

func TestTrap(t *testing.T) {
	const pages = `package pages
		import "go.etcd.io/bbolt"
		func TrapFaults(f func() error) error { return f() }
		type page []byte
		func (p page) id() byte { return p[0] }
		type File struct{ data []byte; first page }
		func OfTx(tx *bbolt.Tx) File { tx.DB().Info(); return File{} }
		func (f File) Value() []byte { return f.data[1:] }
		func (f File) ID() byte { return f.first.id() }
		func (f File) Safe() error { return TrapFaults(func() error { f.ID(); return nil }) }`
	const backend = `package backend
		import ("sync/atomic"; "go.etcd.io/bbolt"; "` + module + `/` + pagesDir + `")
		type dataFile struct{ *bbolt.DB }
		type B struct{ db atomic.Pointer[dataFile]; tx *bbolt.Tx; file pages.File; kept []byte }
		func (b *B) sweep() error { pages.OfTx(b.tx); return nil }
		func trapped(f func() error) error { return pages.TrapFaults(func() error { return f() }) }
		func twice(f func() error) error { pages.TrapFaults(f); return f() }
		func (b *B) Do() (row []byte) { `
	for body, want := range map[string]string{
		`pages.TrapFaults(b.sweep); trapped(b.sweep); b.file.Safe(); b.tx.Size(); b.db.Load().Stats()`: "",
		`read := func() error { return b.sweep() }; pages.TrapFaults(read)`:                            "",
		`go func() { pages.TrapFaults(b.sweep) }()`:                                                    "",
		`pages.TrapFaults(func() error { v := b.file.Value(); row = bytes.Clone(v); return nil })`:     "",

		`b.sweep()`:          "B.Do → B.sweep → OfTx → bbolt's Info",
		`twice(b.sweep)`:     "B.Do → B.sweep",
		`b.db.Load().Info()`: "B.Do → bbolt's Info",
		`b.tx.Bucket(nil)`:   "bbolt's Bucket",
		`b.file.ID()`:        "File.ID → page.id",
		`b.file.Value()`:     "File.Value → f.data",
		`read := func() error { return b.sweep() }; pages.TrapFaults(read); read()`: "B.Do → read → B.sweep",
		`pages.TrapFaults(func() error { go b.sweep(); return nil })`:               "a goroutine of B.Do → B.sweep",
		`pages.TrapFaults(func() error { wg.Go(b.sweep); return nil })`:             "a goroutine of B.Do → B.sweep",
		`pages.TrapFaults(func() error { row = b.file.Value(); return nil })`:       "row may take mapped bytes",
		`trapped(func() error { b.kept = b.file.Value(); return nil })`:             "b.kept may take mapped bytes",
		`pages.TrapFaults(func() error { return b.db.Load().Update(nil) })`:         "not enough for bbolt's Update",
		`pages.TrapFaults(func() error { b.tx.DB().Begin(false); return nil })`:     "not enough for bbolt's Begin",
	} {
		checkTrap(t, body, want, fstest.MapFS{pagesDir + "/a.go": {Data: []byte(pages)}, backendDir + "/a.go": {Data: []byte(backend + body + "; return }")}})
	}
	for source, want := range map[string]string{
		`package wal; import "go.etcd.io/bbolt"; var db *bbolt.DB`:       "uses bbolt.DB",
		`package wal; import "golang.org/x/sys/unix"; var f = unix.Mmap`: "uses unix.Mmap",
	} {
		checkTrap(t, source, want, fstest.MapFS{"wal/a.go": {Data: []byte(source)}})
	}
}

// checkTrap checks that trapRule has one finding with the text want, or none if that is empty.
func checkTrap(t *testing.T, name, want string, root fstest.MapFS) {
	t.Helper()
	tree, err := Load(root)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	trapRule(nil)(tree, func(f Finding) { got = append(got, f.What) })
	if len(got) != min(len(want), 1) || !strings.Contains(strings.Join(got, ""), want) {
		t.Errorf("%s: got %q, want %q", name, got, want)
	}
}
