package console

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

// A search first returns the keys that begin with its text. When its time is over, it reports its progress.
func TestSearchProgress(t *testing.T) {
	s := newSite(t, nil)
	ctx := testnode.Context(t)
	for first := 0; first < 2*scanBatch; first += 100 {
		var puts []client.Op
		for i := first; i < first+100; i++ {
			puts = append(puts, client.OpPut(fmt.Sprintf("%04d", i), ""))
		}
		s.must(s.node.Client().Txn(ctx).Then(puts...).Commit())
	}
	search := func(cursor []byte) page[entry] {
		v := newHandler(Config{Conn: s.node.Conn()}).(*handler).newVisit(httptest.NewRequest(http.MethodPost, "/", nil))
		defer v.meter.close()
		v.begin = v.begin.Add(-2 * scanTime)
		p, err := v.search(ctx, &query{Text: []byte("7999"), Cursor: cursor})
		must.OK(t, err)
		return p.(page[entry])
	}
	first := search(nil)
	second := search(first.Next)
	third := search(second.Next)
	if names(first.Early) != "7999" || len(first.Items)+len(second.Items) > 0 || second.Done != 0.5 || names(third.Items) != "7999" || third.Next != nil {
		t.Errorf("pages: %+v, %+v, %+v", first, second, third)
	}
}

// With since, a history has only later revisions. Any cursor gives a page.
func TestHistorySince(t *testing.T) {
	s := newSite(t, nil)
	s.put("a", "a", "b", "a") // revisions 2 to 5
	for _, q := range []query{{Key: []byte("a")}, {Key: []byte("a"), Prefix: true}} {
		for since, want := range map[int64][]int64{-1: {5, 3, 2}, 2: {5, 3}, 4: {5}, 5: nil, 9: nil} {
			var got []int64
			q.Since = since
			for _, r := range all[revision](s, "history", q) {
				got = append(got, r.Revision)
			}
			if !slices.Equal(got, want) {
				t.Errorf("prefix %t, since %d: got %v, want %v", q.Prefix, since, got, want)
			}
		}
		for cursor, want := range map[string]int{"4": 2, "x": 3, "-5": 0, "5 1 4": 3, "99 -1 99": 3, "5 9223372036854775807 -1": 3} {
			if got := all[json.RawMessage](s, "history", query{Key: q.Key, Prefix: q.Prefix, Cursor: []byte(cursor)}); len(got) != want {
				t.Errorf("prefix %t, cursor %q: got %d revisions, want %d", q.Prefix, cursor, len(got), want)
			}
		}
	}
}
