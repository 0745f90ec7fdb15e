package archive

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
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
