package backend

import "testing"

// Commits of an unchecked file write lists of free pages. They must neither pile up behind an image, nor fill the disk.
func TestUncheckedFileTakesNoSpace(t *testing.T) {
	withIndex := func() string { return savedFile(t, 200, func(int64) int { return 1000 }) }
	b := open(t, withIndex(), quick())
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
	if !open(t, withIndex(), o).Checked() {
		t.Error("the saved index was used on a full disk")
	}
}
