package archive

import (
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestFolderWithMoreNamesThanAListingHolds(t *testing.T) {
	d := newDir(t.TempDir())
	d.maxNames = samplesPerLimit
	must.OK(t, os.Mkdir(d.path("log"), 0o700))
	var names []string
	for i := range 3 * d.maxNames {
		names = append(names, fmt.Sprintf("log/%05d", i))
		must.OK(t, os.WriteFile(d.path(names[i]), nil, 0o600))
	}
	if found := must.Get(d.scan(t.Context(), "log/", "", ""))(t); len(found.names) > d.maxNames {
		t.Errorf("a scan holds %d names", len(found.names))
	}
	for _, skipped := range []int{1, 2*d.maxNames - 1, 2 * d.maxNames, len(names)} {
		var got []string
		for o, err := range d.List(t.Context(), "log/", names[skipped-1]) {
			must.OK(t, err)
			got = append(got, o.Name)
		}
		if !slices.Equal(got, names[skipped:]) {
			t.Errorf("after %d names: got %q", skipped, got)
		}
	}

	// Files are replaced during the listing, in the current range and in a later one.
	var got []string
	for o, err := range d.List(t.Context(), "log/", "") {
		must.OK(t, err)
		got = append(got, o.Name)
		if len(got) > 1 {
			continue
		}
		for _, i := range []int{listBatch + 5, samplesPerRange, 2 * d.maxNames} {
			must.OK(t, os.Rename(d.path(names[i]), d.path(names[i]+"-merged")))
			names[i] += "-merged"
		}
	}
	if !slices.Equal(got, names) {
		t.Errorf("got %q", got)
	}
}

// busyFolder is a folder that changes while its names are read. It is also the context of the
// listing, which calls Err between two batches of names.
type busyFolder struct {
	context.Context
	t     *testing.T
	dir   *dir
	names []string

	mu     sync.Mutex
	steps  int
	change func()
}

func newBusyFolder(t *testing.T, files int) *busyFolder {
	f := &busyFolder{Context: t.Context(), t: t, dir: newDir(t.TempDir())}
	f.upload(files)
	return f
}

func (f *busyFolder) Err() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.steps++
	f.change()
	// The clock of the file system may be too coarse for a test.
	return os.Chtimes(f.dir.root, epoch, epoch.Add(time.Duration(f.steps)*time.Minute))
}

func (f *busyFolder) upload(files int) {
	for range files {
		name := fmt.Sprintf("%05d", len(f.names))
		f.names = append(f.names, name)
		if err := os.WriteFile(f.dir.path(name), nil, 0o600); err != nil {
			f.t.Error(err)
		}
	}
}

// merge replaces a file by one with the same place in the order.
func (f *busyFolder) merge(i int) {
	old := f.dir.path(f.names[i])
	f.names[i] += "m"
	if err := os.Rename(old, old+"m"); err != nil {
		f.t.Error(err)
	}
}

func (f *busyFolder) list() (names []string) {
	for o, err := range f.dir.List(f, "", "") {
		must.OK(f.t, err)
		names = append(names, o.Name)
	}
	return names
}

func TestUploadsDuringAListingLeaveNoGap(t *testing.T) {
	const files = 4 * listBatch
	f := newBusyFolder(t, files)
	f.change = func() { f.upload(10) }
	if got := f.list(); len(got) < files || !slices.Equal(got, f.names[:len(got)]) {
		t.Errorf("the listing has %d names, and ends with %q", len(got), got[len(got)-1])
	}
}

func TestMergeDuringAListingKeepsTheEnd(t *testing.T) {
	testenv.SkipLong(t)
	f := newBusyFolder(t, 4*listBatch)
	for round := range 100 {
		last := len(f.names) - 1
		f.steps = 0
		f.change = func() {
			if f.steps == 2+round%4 {
				f.merge(last)
			}
		}
		if got := f.list(); !slices.Equal(got, f.names) {
			t.Fatalf("the listing ends with %q, want %q", got[len(got)-1], f.names[last])
		}
	}
}

// The retention deletes files ahead of a listing, which uses up listAgain. Then the leader merges.
func TestMergeAfterManyDeletionsKeepsTheEnd(t *testing.T) {
	f := newBusyFolder(t, (listAgain+3)*listBatch)
	end := len(f.names) - 1
	count := 0
	last := ""
	for o, err := range f.dir.List(t.Context(), "", "") {
		must.OK(t, err)
		last = o.Name
		switch {
		case count == listAgain*listBatch:
			f.merge(end)
		case count < listAgain*listBatch && count%listBatch == 0:
			must.OK(t, os.Remove(f.dir.path(f.names[count+listBatch*3/2])))
		}
		count++
	}
	if last != f.names[end] {
		t.Errorf("the listing ends with %q, want %q", last, f.names[end])
	}
}

func TestListingEndsDespiteABrokenLink(t *testing.T) {
	f := newBusyFolder(t, 1)
	f.change = func() {}
	if err := os.Symlink("missing", f.dir.path("link")); err != nil {
		t.Skip(err)
	}
	if got := f.list(); !slices.Equal(got, f.names) {
		t.Errorf("got %q", got)
	}
}
