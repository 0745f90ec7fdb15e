package backend

import (
	"bytes"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

// Commits of an unchecked file write lists of free pages. They must neither pile up behind an image, nor fill the disk.
func TestUncheckedFileTakesNoSpace(t *testing.T) {
	withIndex := func() string { return savedFile(t, 200, func(int64) int { return 1000 }) }
	b := open(t, withIndex(), quick())
	if b.Checked() {
		t.Fatal("the saved index was not used")
	}
	image, err := b.Image()
	must.OK(t, err)
	if must.OK(t, image.Close()); !b.Checked() {
		t.Error("an image of an unchecked file was open")
	}
	o := quick()
	o.FreeSpace = func(string) (int64, error) { return 1000, nil }
	if !open(t, withIndex(), o).Checked() {
		t.Error("the saved index was used on a full disk")
	}
}

// Behind a view, such as that of the checksum after a compaction, the lists would pile up at the end of the file.
// Behind a single view, that depends on the spans that bbolt happens to have left free. So each commit gets a view.
func TestFreelistsBehindViewAreBounded(t *testing.T) {
	for _, viewed := range []bool{false, true} {
		path := newPath(t)
		b := open(t, path, quick())
		const rows = 10_000 // two on a page
		row := bytes.Repeat([]byte{'v'}, 1700)
		var gone []RowID
		for main := int64(1); main <= rows; main++ {
			if b.AppendRow(rev(main), false, row); main/8%2 == 1 {
				gone = append(gone, RowID{Revision: rev(main)})
			}
		}
		must.OK(t, advance(b))
		b.DeleteRows(gone)
		must.OK(t, advance(b))
		saveIndex(t, b, "index")
		must.OK(t, b.Close())

		b = open(t, path, quick())
		before, _ := b.Size()
		for main := range int64(400) {
			if viewed && !b.Checked() {
				v := b.View()
				defer v.Release()
			}
			b.AppendRow(rev(2*rows+main), false, []byte("small"))
			must.OK(t, advance(b))
		}
		if after, _ := b.Size(); after-before > minPile+minPile/32 || b.Checked() != viewed {
			t.Errorf("with a view: %t; small commits have added %d bytes; checked: %t", viewed, after-before, b.Checked())
		}
	}
}
