package mvcc_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/mvcc"
)

// version is a key with the size of one of its values.
type version struct {
	key   string
	bytes int
}

// versionsIn returns how often EachVersion visits each version of the keys that begin with "t", and all its visits.
func versionsIn(t *testing.T, s *mvcc.Store, x mvcc.Extent) (found map[version]int, visits int) {
	found = map[version]int{}
	must.OK(t, s.EachVersion(t.Context(), x, func(key []byte, valueBytes int) {
		if visits++; key[0] == 't' {
			found[version{string(key), valueBytes}]++
		}
	}))
	return found, visits
}

// TestVersionsByIndexEqualThoseOfASweep also checks that a small extent costs no visit of other keys.
func TestVersionsByIndexEqualThoseOfASweep(t *testing.T) {
	testenv.SkipLong(t)
	b, s := open(t, newPath(t), mvcc.Options{})
	const others = 5000
	for i := range others {
		put(s, fmt.Sprint("other", i), strings.Repeat("v", 400))
	}
	b, s = reopen(t, b, s, mvcc.Options{})
	r := func(key, end string) [2][]byte { return [2][]byte{[]byte(key), []byte(end)} }
	overlapping := [][][2][]byte{
		{r("t", "u")},
		{r("t3", "t4"), r("t", "u"), r("t1", "")},
		{r("t0", ""), r("t1", "t5"), r("t2", "\x00"), r("t7", "t8")},
		{r("t0", "t4"), r("t2", "t6"), r("t6", "u")},
	}
	random := rand.New(rand.NewPCG(1, 2))
	for step := range 300 {
		key := fmt.Sprint("t", random.IntN(10))
		switch n := random.IntN(100); {
		case n < 60:
			put(s, key, strings.Repeat("v", step))
		case n < 93:
			del(s, key)
		case n < 95:
			b, s = reopen(t, b, s, mvcc.Options{})
		default: // The rows stay until a later compaction step.
			if at := s.Revision() - random.Int64N(10); at > s.CompactedRevision() {
				must.OK(t, s.Compact(at))
			}
		}
		s.Publish()
		x := mvcc.Extent{Compacted: s.CompactedRevision(), Revision: s.Revision() - random.Int64N(5)}
		x.Ranges = [][2][]byte{r("other", "u")}
		want, visits := versionsIn(t, s, x)
		if visits < others-5 {
			t.Fatalf("step %d: %d visits for all keys", step, visits)
		}
		x.Ranges = overlapping[step%len(overlapping)]
		if got, visits := versionsIn(t, s, x); !maps.Equal(got, want) || visits > step+1 {
			t.Fatalf("step %d: %d visits found %v, want %v", step, visits, got, want)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	x := mvcc.Extent{Compacted: s.CompactedRevision(), Revision: s.Revision(), Ranges: overlapping[0]}
	if err := s.EachVersion(ctx, x, func([]byte, int) {}); err != context.Canceled {
		t.Errorf("after the end of the context: %v", err)
	}
}
