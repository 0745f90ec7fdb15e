package backend

import (
	"bytes"
	"testing"
)

// withIndex returns a closed file with a saved index.
func withIndex(t *testing.T) string {
	path := newPath(t)
	b := open(t, path, quick())
	for m := int64(2); m < 200; m++ {
		b.AppendRow(rev(m), false, bytes.Repeat([]byte("a"), 1000))
	}
	must(t, advance(b))
	saveIndex(t, b, "index")
	must(t, b.Close())
	return path
}

// Commits of an unchecked file write lists of free pages. They must neither pile up behind an image, nor fill the disk.
func TestUncheckedFileTakesNoSpace(t *testing.T) {
	b := open(t, withIndex(t), quick())
	if b.Checked() {
		t.Fatal("the saved index was not used")
	}
	image, err := b.Image()
	must(t, err)
	if must(t, image.Close()); !b.Checked() {
		t.Error("an image of an unchecked file was open")
	}
	o := quick()
	o.FreeSpace = func(string) (int64, error) { return 1000, nil }
	if !open(t, withIndex(t), o).Checked() {
		t.Error("the saved index was used on a full disk")
	}
}
