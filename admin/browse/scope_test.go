package browse

import (
	"bytes"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// A scope contains a key once if one of its spans and the outer span do.
func TestScope(t *testing.T) {
	keys := rapid.SliceOfN(rapid.ByteRange(0, 2), 0, 2)
	spans := rapid.Custom(func(t *rapid.T) Span { return Span{keys.Draw(t, "from"), keys.Draw(t, "to")} })
	rapid.Check(t, func(t *rapid.T) {
		list, outer, key := rapid.SliceOfN(spans, 0, 5).Draw(t, "list"), spans.Draw(t, "outer"), keys.Draw(t, "key")
		has := func(s Span) bool { return bytes.Compare(s.From, key) <= 0 && !s.endsBefore(key) }
		want := has(outer) && slices.ContainsFunc(list, has)
		got := slices.DeleteFunc(Union(list).Within(outer), func(s Span) bool { return !has(s) })
		if len(got) > 1 || (len(got) == 1) != want || Union(list).Within(outer).Contains(key) != want {
			t.Fatalf("got %v, want %v", got, want)
		}
	})
}
