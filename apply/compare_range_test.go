package apply

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/mvcc"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/mvcc/query"
)

// A compare of thousands of equal values notices a single other one, and only while that exists.
func TestCompareOfManyValues(t *testing.T) {
	b := must.Get(backend.Open(filepath.Join(t.TempDir(), "db"), backend.Options{}))(t)
	defer b.Close()
	s := must.Get(mvcc.Open(b, mvcc.Options{}))(t)
	const keys = 5000
	put := func(i int, value string) {
		txn := s.Begin()
		txn.Put(fmt.Appendf(nil, "l/%04d", i), []byte(value), 0)
		txn.End()
	}
	check := func(src query.Source, want bool) {
		t.Helper()
		got, err := compare(src, &rpcpb.Compare{
			Key:         []byte("l/"),
			RangeEnd:    []byte("l0"),
			Target:      rpcpb.Compare_VALUE,
			TargetUnion: &rpcpb.Compare_Value{Value: []byte("shared")},
		})
		if got != want || err != nil {
			t.Fatalf("got %t, %v at revision %d, want %t", got, err, s.Revision(), want)
		}
	}
	checkNewest := func(want bool) {
		t.Helper()
		txn := s.Begin()
		check(txn, want)
		txn.End()
		s.Publish()
		check(s, want)
	}
	checkNewest(false)
	for i := range keys {
		put(i, "shared")
	}
	checkNewest(true)
	random := rand.New(rand.NewPCG(1, 2))
	for range 100 {
		i := random.IntN(keys)
		put(i, "")
		checkNewest(false)
		put(i, "shared")
		checkNewest(true)
		check(pinned{s, s.Revision() - 1}, false)
		check(pinned{s, s.Revision() - 2}, true)
	}
}
