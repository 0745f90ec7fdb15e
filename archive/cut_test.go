package archive

import (
	"context"
	"iter"
	"strings"
	"testing"
)

// cutting is a store that ends each listing of logs at the first of some names, as if delete markers followed it.
type cutting struct {
	Store
	// lasts are those names, and most is the largest number of logs in a listing.
	lasts map[string]bool
	most  int
}

func (c cutting) List(ctx context.Context, folder, after string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		listed := 0
		if c.lasts[after] {
			return
		}
		for o, err := range c.Store.List(ctx, folder, after) {
			listed++
			if !yield(o, err) || c.lasts[o.Name] || strings.HasSuffix(folder, "/log/") && listed == c.most {
				return
			}
		}
	}
}

func TestRestoreListsAgainFromALaterSnapshot(t *testing.T) {
	s := newSide(t)
	logs := s.logs(1, 5, 10, 15, 20, 25, 30, 35, 40)
	s.snapshot(2)
	s.snapshot(17)
	s.snapshot(32)
	s.a = &Archive{Store: cutting{Store: s.a.Store, lasts: map[string]bool{logs[1].Name(): true, logs[4].Name(): true}}}
	s.want(Target{}, 32, 40)
	s.want(Target{Position: s.at(24)}, 17, 24)
}

// A check lists from the newest snapshot on, so it can reach logs that one listing from the beginning does not.
func TestRestoreFindsWhatACheckFinds(t *testing.T) {
	s := newSide(t)
	s.logs(1, 5, 10, 15, 20, 25, 30)
	s.snapshot(2)
	s.snapshot(17)
	s.a = &Archive{Store: cutting{Store: s.a.Store, most: 4}}
	s.want(Target{}, 17, 30)
}
