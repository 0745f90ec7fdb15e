package quota

import (
	"bytes"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func TestPrefixesOfAKey(t *testing.T) {
	// Long pieces give equal heads, and zeros look like the filling of a head.
	pieces := rapid.SliceOfN(rapid.SampledFrom([]string{"\x00", "a", "\xff", "12345678"}), 0, 4)
	rapid.Check(t, func(t *rapid.T) {
		shared := rapid.SampledFrom([]string{"", "a", "/tenants/"}).Draw(t, "shared")
		text := rapid.Map(pieces, func(list []string) []byte {
			b := []byte(shared)
			for _, piece := range list {
				b = append(b, piece...)
			}
			return b
		})
		list := rapid.SliceOfNDistinct(text, 0, 30, func(b []byte) string { return string(b) }).Draw(t, "prefixes")
		slices.SortFunc(list, bytes.Compare)
		var quotas []*quota
		for _, prefix := range list {
			quotas = append(quotas, &quota{prefix: prefix})
		}
		p := prefixesOf(quotas)
		for _, key := range append(rapid.SliceOfN(text, 20, 20).Draw(t, "keys"), []byte("/"), []byte("z")) {
			var want []int
			for i, prefix := range slices.Backward(list) {
				if bytes.HasPrefix(key, prefix) {
					want = append(want, i)
				}
			}
			if got := slices.Collect(p.of(key)); !slices.Equal(got, want) {
				t.Fatalf("%q has the prefixes %v of %q, want %v", key, got, list, want)
			}
		}
	})
}
