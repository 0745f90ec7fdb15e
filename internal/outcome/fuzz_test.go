package outcome

import (
	"bytes"
	"testing"
)

// A row that can be decoded is encoded to a row with the same meaning.
func FuzzRow(f *testing.F) {
	s := &slot{id: slotID{1, 2}, sequence: 3, used: 4, user: "u", outcome: []byte{0, 5}}
	f.Add(s.id.row(), s.encode())
	f.Add((&key{epoch: 1}).row(), appendTail(make([]byte, len(digest{})), "u", []byte{0, 5}))
	f.Add([]byte{slotRow}, []byte{})
	f.Fuzz(func(t *testing.T, k, v []byte) {
		if s, ok := decodeSlot(k, v); ok {
			again, ok := decodeSlot(s.id.row(), s.encode())
			if !ok || len(s.outcome) == 0 || !bytes.Equal(s.id.row()[1:], k[1:]) || !bytes.Equal(again.encode(), s.encode()) {
				t.Errorf("slot %+v", s)
			}
		}
		if one, ok := decodeKey(k, v); ok && (len(one.outcome) == 0 || !bytes.Equal(one.row()[1:], k[1:])) {
			t.Errorf("key %+v", one)
		}
	})
}
