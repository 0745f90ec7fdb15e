package lock

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/must"
)

func TestFind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		put := func(key []byte, lease int64) {
			_, err := m.node.Put(bg(t), &rpcpb.PutRequest{Key: key, Lease: lease})
			must.OK(t, err)
		}
		find := func(prefix, from string, limit int64) *coorddpb.FoundLocks {
			r, err := m.Find(bg(t), &coorddpb.ListLocksRequest{Name: []byte(prefix), From: []byte(from), Limit: limit}, m.node.LeasedKeys())
			must.OK(t, err)
			return r.Found
		}
		a, b := m.lease(3600), m.lease(3600)
		for _, name := range []string{"jobs/a", "jobs/a/x", "jobs/b", "other"} {
			put(keyOf([]byte(name), a), a)
			put(keyOf([]byte(name), b), b)
		}
		put([]byte("jobs/data/1"), a)
		put(keyOf([]byte("jobs/foreign"), a), b)
		for _, test := range []struct {
			prefix, from string
			limit        int64
			want         string
		}{
			{"", "", 0, `["jobs/a/" "jobs/a/x/" "jobs/b/" "other/"] 0`},
			{"jobs/", "", 2, `["a/" "a/x/"] 1`},
			{"jobs/", "a/\x00", 1, `["a/x/"] 1`},
			{"jobs/a/", "", 0, `["" "x/"] 0`},
			{"none", "", 0, `[] 0`},
		} {
			f := find(test.prefix, test.from, test.limit)
			if got := fmt.Sprintf("%q %d", f.Suffixes, f.More); got != test.want {
				t.Errorf("%+v: got %s", test, got)
			}
		}
		// Each call visits all leased keys, so the number of calls must not grow with a few thousand names.
		const many = 1500
		for i := range many {
			put(keyOf(fmt.Appendf(nil, "many/%d", i), a), a)
		}
		if f := find("many/", "", 0); len(f.Suffixes) != many || f.More != 0 {
			t.Errorf("got %d short names and %d more", len(f.Suffixes), f.More)
		}
		for i := range 3 {
			put(keyOf(fmt.Appendf(nil, "long%d%s", i, strings.Repeat("x", maxFoundBytes/2)), a), a)
		}
		if f := find("long", "", 0); len(f.Suffixes) != 2 || f.More != 1 {
			t.Errorf("got %d long names and %d more", len(f.Suffixes), f.More)
		}
	})
}

func TestListEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := one(t)
		list := func(name string, values ...[]byte) *coorddpb.ListLocksResponse {
			for _, value := range values {
				lease := m.lease(3600)
				_, err := m.node.Put(bg(t), &rpcpb.PutRequest{Key: keyOf([]byte(name), lease), Value: value, Lease: lease})
				must.OK(t, err)
			}
			r, err := m.List(bg(t), &coorddpb.ListLocksRequest{Name: []byte(name), MaxHolders: 1})
			must.OK(t, err)
			return r
		}
		two := mode{limit: 2}.value()
		if r := list("s", two, two, two); len(r.Holders) != 1 || r.Holding != 2 || r.Waiting != 1 || r.Holders[0].Limit != 2 || r.Holders[0].Value != nil {
			t.Errorf("semaphore: %v", r)
		}
		r := list("e", make([]byte, maxListedValue), make([]byte, maxListedValue+1))
		if h, w := r.Holders[0], r.Waiters[0]; len(h.Value) != maxListedValue || h.ValueCut || len(w.Value) != maxListedValue || !w.ValueCut {
			t.Errorf("election: %v", r)
		}
		if r := list("g", mode{guards: 1}.value()); !r.Holders[0].Guard {
			t.Errorf("guard: %v", r)
		}
	})
}
