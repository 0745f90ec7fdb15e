package browse

import (
	"testing"

	"pgregory.net/rapid"
)

// A scope in a namespace contains a key exactly if the whole scope contains its full name.
func TestInNamespace(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		name := func(label string, least int) []byte {
			return rapid.SliceOfN(rapid.SampledFrom([]byte{0, 1, 0xfe, 0xff}), least, 3).Draw(t, label)
		}
		sc := Union([]Span{{name("from", 0), name("to", 0)}, PrefixSpan(name("prefix", 0))})
		namespace, key := string(name("namespace", 0)), name("key", 1)
		if got := sc.InNamespace(namespace); got.Contains(key) != sc.Contains([]byte(namespace+string(key))) {
			t.Errorf("%q has become %q", sc, got)
		}
	})
}
