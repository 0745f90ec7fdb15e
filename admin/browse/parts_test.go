package browse

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/pkg/fanout"
)

func TestPartsWithMoreThanTheirHeads(t *testing.T) {
	c := testnode.Start(t).Client()
	var want []string
	for _, folder := range []string{"a/", "b/", "c/", "d/"} {
		for i := range 5 {
			key := fmt.Sprint(folder, i)
			must.Get(c.Put(t.Context(), key, strings.Repeat("v", headBytes/2)))(t)
			if folder != "b/" {
				want = append(want, key)
			}
		}
	}
	scope := Scope{PrefixSpan([]byte("a/")), PrefixSpan([]byte("c/")), {From: []byte("d/")}}
	parts := HistoryKeys{Client: c, Prefix: true, Timeout: time.Minute}.Within(scope)
	if h := must.Get(parts[0].head(t.Context(), 0))(t); len(h.kvs) != 2 {
		t.Errorf("a head has %d pairs", len(h.kvs))
	}
	for _, n := range []int{1, 4, len(want)} {
		var got []string
		for kv, err := range parts.At(t.Context(), 0) {
			must.OK(t, err)
			if got = append(got, string(kv.Key)); len(got) == n && n < len(want) {
				break
			}
		}
		if !slices.Equal(got, want[:n]) {
			t.Errorf("got %q, want %q", got, want[:n])
		}
	}
}

func TestGroupsOfLargeVersionsAreSmall(t *testing.T) {
	c := testnode.Start(t).Client()
	const keys = 12
	for i := range keys {
		must.Get(c.Put(t.Context(), fmt.Sprint(i), strings.Repeat("v", fanout.Bytes/4)))(t)
	}
	deleted := must.Get(c.Delete(t.Context(), "", client.WithPrefix()))(t).Header.Revision
	all := HistoryKeys{Client: c, Prefix: true, Timeout: time.Minute}
	var sizes []int
	l := must.Get(all.List(t.Context(), HistoryQuery{From: deleted}))(t)
	must.OK(t, l.Each(t.Context(), func(group []*kvpb.Event) error {
		sizes = append(sizes, len(group))
		return nil
	}))
	if !slices.Equal(sizes, []int{4, 4, 4}) {
		t.Errorf("groups of %v deletions", sizes)
	}
}
