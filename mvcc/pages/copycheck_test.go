package pages

import (
	"errors"
	"io"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

// A bit of a page outside the leaves is wrong for a part of a sweep. No check looks at this bit, so only the copyCheck
// can tell that the copy and the checks have seen different bytes.
func TestCopyCheck(t *testing.T) {
	rng := newRand(t)
	b, _ := scattered(t, rng, 200<<10, mixed(rng))
	data := imageOf(t, b)
	for name, wrong := range map[string]struct{ listing, reading, checking bool }{
		"never":                    {},
		"before the copy":          {listing: true},
		"only in the copy":         {reading: true},
		"from the copy on":         {reading: true, checking: true},
		"until the leaves are due": {listing: true, reading: true},
	} {
		f := must.Get(fileOf(data))(t)
		unused := &data[(f.root+1)*f.pageSize-1]
		right := *unused
		set := func(flipped bool) {
			if *unused = right; flipped {
				*unused ^= 1
			}
		}
		s := NewSweep(t.Context(), f, Hooks{To: io.Discard})
		s.piece = f.End * f.pageSize // so the file has been read before the first call of Row
		s.Row = func(_, _ []byte) error { set(wrong.checking); return nil }
		set(wrong.listing)
		must.OK(t, s.ListLeaves())
		set(wrong.reading)
		if err := s.ReadLeaves(); errors.Is(err, ErrDamaged) == (name == "never") {
			t.Errorf("%s: %v", name, err)
		}
		set(false)
	}
}
