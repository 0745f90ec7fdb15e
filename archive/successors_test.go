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

// Two clusters were restored by a release that notes no addresses, and their disks return after a third one.
func TestOldClusterDoesNotPassItsSuccessor(t *testing.T) {
	s, _, _ := surveyed(t)
	first := s.begin(1, 0, 0)
	parent, sibling := s.begin(2, 1, 0), s.begin(3, 1, 0)
	list := func() Succession { return must.Get(s.a.Succession(t.Context()))(t) }
	must.OK(t, list().NoteAddresses(t.Context(), 4, parent.origin, []string{"a"}))
	s.begin(4, parent.origin, 0)
	for _, old := range []*leader{parent, sibling} {
		must.OK(t, list().NoteAddresses(t.Context(), old.origin, first.origin, []string{"a"}))
		if got := list().Successors(old.origin, []string{"a"}); !slices.Equal(got, []Successor{{Origin: 4, Here: true}}) {
			t.Errorf("cluster %d has the successors %+v", old.origin, got)
		}
	}
	if got := list().Successors(4, []string{"a"}); len(got) > 0 {
		t.Errorf("the latest cluster has the successors %+v", got)
	}
}
