package backend

import (
	"bytes"
	"errors"
	"testing"

	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/mvcc/pages"
)

// An image needs checked leaves, and a full disk has no space for the freelist of an unchecked file.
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

// A freelist in each commit would pile up behind a view, such as that of the checksum after a compaction.
func TestCommitsOfUncheckedFileWriteNoFreelist(t *testing.T) {
	b := open(t, savedFile(t, 200, func(int64) int { return 1000 }), quick())
	b.AppendRow(rev(1000), false, []byte("small"))
	must.OK(t, advance(b))
	_, freelist, err := pages.LastCommit(b.db.Load().file)
	if must.OK(t, err); freelist != "" || b.Checked() {
		t.Errorf("the freelist is %x; checked: %t", freelist, b.Checked())
	}
}

// bbolt's own rollback would read all leaves, and a damaged one would end the process.
func TestFailedCommitReadsNoUncheckedLeaf(t *testing.T) {
	b := memberWithRows(t, quick())
	saveIndex(t, b, "index")
	must.OK(t, b.Close())
	b = open(t, b.Path(), quick())
	invert(t, b.Path(), 1, func(data []byte) int { return bytes.Index(data, []byte("needle")) &^ (newPageSize - 1) })
	b.AppendRow(rev(400), false, []byte("small"))
	must.OK(t, advance(b)) // drops the freelist that Open has written
	b.db.Load().MaxSize = 1
	b.AppendRow(rev(401), false, make([]byte, 1<<20))
	if err := advance(b); !errors.Is(err, bolterrors.ErrMaxSizeReached) || b.Checked() {
		t.Errorf("the commit ends with %v; checked: %t", err, b.Checked())
	}
}
