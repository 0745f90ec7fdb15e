package browse

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
)

// A walk over two sets finds each event once, and no step reads much more than a crowd.
func TestWalk(t *testing.T) {
	testenv.SkipLong(t)
	r := rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 0))
	ctx, c := testnode.Context(t), testnode.Start(t).Client()
	const heavy, perCrowd = 40, 10 // events; perCrowd of them make a crowd
	large := strings.Repeat("v", crowd*eventBytes/perCrowd)
	var want, got []int64
	var current int64
	for i := range heavy + firstWindow + r.IntN(firstWindow) {
		key, value := "other", ""
		if i < heavy {
			key, value = []string{"a", "b"}[r.IntN(2)], large
		}
		resp, err := c.Put(ctx, key, value)
		must.OK(t, err)
		if current = resp.Header.Revision; i < heavy {
			want = append(want, current)
		}
	}
	sets := []HistoryKeys{{Client: c, Key: "a", Timeout: time.Minute}, {Client: c, Key: "b", End: "c", Timeout: time.Minute}}
	for w := (HistoryWalk{Last: current}); w.Last >= 1; {
		var found []int64
		before := w
		whole, err := w.Step(ctx, sets, 1, current, func(e *kvpb.Event) { found = append(found, e.Kv.ModRevision) })
		must.OK(t, err)
		if len(found) > perCrowd+3 || w == before { // the first and the last revision are always read
			t.Fatalf("from %+v to %+v: %d events", before, w, len(found))
		}
		if slices.Sort(found); whole {
			got = append(found, got...)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if l, got := list(t, sets[0], HistoryQuery{Limit: 2, KeysOnly: true}); len(got) != 2 || !l.More {
		t.Errorf("list: %v, more %t", got, l.More)
	}
}

// Among finds names that are close together, far apart, and missing.
func TestAmong(t *testing.T) {
	r := rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 0))
	ctx, c := testnode.Context(t), testnode.Start(t).Client()
	const n = 6 * spareKeys // every second key exists
	for first := 0; first < n; first += 200 {
		var puts []client.Op
		for i := first; i < first+200; i += 2 {
			puts = append(puts, client.OpPut(fmt.Sprintf("%05d", i), "v"))
		}
		_, err := c.Txn(ctx).Then(puts...).Commit()
		must.OK(t, err)
	}
	deleted, err := c.Delete(ctx, "", client.WithPrefix())
	must.OK(t, err)
	for _, size := range []int{0, 1, 2, 20, 500} {
		var names, want, got []string
		for _, i := range slices.Sorted(slices.Values(r.Perm(n)[:size])) {
			if names = append(names, fmt.Sprintf("%05d", i)); i%2 == 0 {
				want = append(want, names[len(names)-1])
			}
		}
		for kv, err := range (HistoryKeys{Client: c, Timeout: time.Minute}).Among(ctx, deleted.Header.Revision-1, names) {
			must.OK(t, err)
			got = append(got, string(kv.Key))
		}
		if !slices.Equal(got, want) {
			t.Errorf("%d names: got %v, want %v", size, got, want)
		}
	}
}
