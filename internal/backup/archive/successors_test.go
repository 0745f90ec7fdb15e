package archive

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

func TestSuccessors(t *testing.T) {
	first := newSide(t)
	first.logs(1, 2)
	list := func() Succession {
		s, err := first.a.Succession(t.Context())
		must.OK(t, err)
		return s
	}
	begin := func(origin, parent uint64, addresses ...string) {
		must.OK(t, list().NoteAddresses(t.Context(), origin, parent, addresses))
		side{t: t, a: first.a, origin: origin, parent: parent}.logs(1, 2)
	}
	want := func(what string, origin uint64, address string, want ...Successor) {
		t.Helper()
		if got := list().Successors(origin, []string{address}); !slices.Equal(got, want) {
			t.Errorf("%s: got %+v, want %+v", what, got, want)
		}
	}
	begin(9, 7, "a", "b")
	begin(8, 9, "b", "c")
	want("descendants", 7, "a", Successor{Origin: 8}, Successor{Origin: 9, Here: true})
	want("the latest cluster", 8, "b")
	want("a cluster that has not written yet", 5, "b")

	begin(6, 7, "c")
	begin(8, 9, "d") // a new member makes it no later
	want("a later restore of the same data", 8, "c", Successor{Origin: 6, Here: true})
	want("that restore", 6, "d")

	must.OK(t, list().Outlive(t.Context(), 9))
	want("after it has run beside them", 9, "b", Successor{Origin: 6, Outlived: true}, Successor{Origin: 8, Here: true, Outlived: true})

	must.OK(t, os.RemoveAll(filepath.Join(first.a.URL, fmt.Sprintf("%016x", 9))))
	want("without the cluster in between", 7, "b", Successor{Origin: 6}, Successor{Origin: 8, Here: true})
}
