package apply

import (
	"slices"
	"testing"

	"github.com/coordd/coordd/api/requestpb"
)

// FuzzRenumber expects that renumber leaves an entry alone which can be decoded, and is done after one call.
func FuzzRenumber(f *testing.F) {
	f.Add([]byte{0x22, 7, 0x0a, 1, 'k', 0xa2, 0x06, 1, 'x'})
	f.Add([]byte{0x22, 6, 0x0a, 1, 'k', 0xa0, 0x06, 5})
	f.Add([]byte{0x32, 8, 0x12, 6, 0x12, 4, 0xa2, 0x06, 1, 'x'})
	f.Fuzz(func(t *testing.T, data []byte) {
		valid := new(requestpb.InternalRaftRequest).UnmarshalVT(data) == nil
		entry := slices.Clone(data)
		changed := pathToPuts.renumber(entry)
		if valid && changed || changed == slices.Equal(entry, data) || pathToPuts.renumber(entry) {
			t.Errorf("%x became %x; valid: %v, reported as changed: %v", data, entry, valid, changed)
		}
	})
}
