package typed

import (
	"encoding/json"
	"testing"
)

// Unmarshal uses the offsets in the errors of encoding/json, which must lie within any input.
func FuzzUnmarshal(f *testing.F) {
	for _, seed := range []string{"", "\ufeff", "{\n\u00a0}", `"é`, `"\u12`, `"\é"`, "[1,\n]", "tru\xe9"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		var value json.RawMessage
		if err := unmarshalJSON(data, &value); (err == nil) != json.Valid(withoutMark(data)) {
			t.Errorf("%q: got %v", data, err)
		}
	})
}
