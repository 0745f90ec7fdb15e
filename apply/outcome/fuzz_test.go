package outcome

import (
	"bytes"
	"reflect"
	"testing"
)

// A row that can be decoded is encoded to a row with the same meaning.
func FuzzRow(f *testing.F) {
	s := &slot{id: slotID{1, 2}, sequence: 3, used: 4, user: "u", outcome: []byte{0, 5}}
	f.Add(s.id.row(), s.appendTo(nil))
	f.Add((&key{epoch: 1}).row(), appendTail(make([]byte, len(digest{})), "u", []byte{0, 5}))
	f.Add([]byte{slotRow}, []byte{})
	f.Fuzz(func(t *testing.T, k, v []byte) {
		all, ok := decodeSlots(k, v)
		for i := 0; ok && i < len(all); i++ {
			s := all[i]
			again, ok := decodeSlots(s.id.row(), s.appendTo(nil))
			if !ok || !bytes.Equal(s.id.row()[1:], k[1:]) || !reflect.DeepEqual(again, all[i:i+1]) || i > 0 && s.id.compare(all[i-1].id) <= 0 {
				t.Errorf("slot %+v", s)
			}
		}
		if one, ok := decodeKey(k, v); ok && (len(one.outcome) == 0 || !bytes.Equal(one.row()[1:], k[1:])) {
			t.Errorf("key %+v", one)
		}
	})
}
