package mvcc_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/mvcc"
	"github.com/coordd/coordd/mvcc/backend"
)

// The index does not depend on the order in which the rows arrive.
func TestRowsInAnyOrder(t *testing.T) {
	rng := rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 0))
	b, s := open(t, newPath(t), mvcc.Options{})
	for range 12_000 { // enough for several runs
		if key := fmt.Sprint(rng.IntN(500)); rng.IntN(4) == 0 {
			del(s, key)
		} else {
			put(s, key, "value")
		}
	}
	b, s = reopen(t, b, s, mvcc.Options{})
	var all [][2][]byte
	err := b.ForEach(backend.BucketKey, func(key, row []byte) error {
		all = append(all, [2][]byte{bytes.Clone(key), bytes.Clone(row)})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	rows := new(mvcc.Rows)
	for _, r := range all {
		rows.Add(r[0], r[1])
		clear(r[1]) // a sweep reuses its buffers
	}
	shuffled, err := mvcc.Open(b, mvcc.Options{Rows: rows})
	if err != nil {
		t.Fatal(err)
	}
	if err := shuffled.Verify(nil); err != nil || shuffled.Flaw() != nil || shuffled.Revision() != s.Revision() {
		t.Errorf("revision %d instead of %d: %v, %v", shuffled.Revision(), s.Revision(), err, shuffled.Flaw())
	}
}
