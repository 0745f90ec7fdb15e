package mvcc

import (
	"bytes"
	"encoding/binary"
	"testing"
)

// Copies are right also if there are more keys than are remembered. Many versions of few keys take little memory.
func TestKeyCopies(t *testing.T) {
	for _, c := range []struct{ size, keys, rows, maxCopies int }{
		{size: 64 << 10, keys: 3, rows: 300, maxCopies: 3},
		{size: shortKey + 1, keys: 5000, rows: 20_000, maxCopies: 5000},
		{size: shortKey, keys: 500, rows: 100_000, maxCopies: 10_000},
		{size: 8, keys: 2 * recentKeys, rows: 4 * recentKeys, maxCopies: 4 * recentKeys},
	} {
		var copies keyCopies
		buffer := make([]byte, c.size)
		keyOf := func(row int) []byte {
			binary.BigEndian.PutUint32(buffer, uint32(row%c.keys))
			return buffer
		}
		got, places := make([][]byte, c.rows), map[*byte]bool{}
		for row := range got {
			got[row] = copies.of(keyOf(row))
			places[&got[row][0]] = true
		}
		for row := range got {
			if !bytes.Equal(got[row], keyOf(row)) {
				t.Fatalf("%+v: row %d has another key", c, row)
			}
		}
		if len(places) > c.maxCopies {
			t.Errorf("%+v: %d copies", c, len(places))
		}
	}
}
