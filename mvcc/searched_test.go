package mvcc_test

import (
	"testing"

	"github.com/coordd/coordd/mvcc"
)

func TestSearchOfThePastStaysInItsInterval(t *testing.T) {
	_, s := open(t, newPath(t), mvcc.Options{})
	for _, key := range []string{"a", "b", "c", "d"} {
		put(s, key, "value")
	}
	del(s, "b")
	s.Publish()
	for _, x := range []struct {
		end         string
		limit, want int64
	}{{"c", 9, 2}, {"\x00", 9, 4}, {"\x00", 3, 3}, {"a", 9, 0}} {
		if got := s.Searched([]byte("a"), []byte(x.end), 1, x.limit); got != x.want {
			t.Errorf("%+v: got %d", x, got)
		}
	}
}
