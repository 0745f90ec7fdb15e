package mvcc_test

import (
	"testing"

	"github.com/coordd/coordd/mvcc"
)

func TestKeyBytes(t *testing.T) {
	_, s := open(t, newPath(t), mvcc.Options{})
	for _, key := range []string{"a", "bb", "bbb", "cccc"} {
		put(s, key, "value")
	}
	del(s, "bb")
	s.Publish()
	for _, x := range []struct {
		key, end    string
		keys, bytes int64
	}{{"bbb", "", 1, 3}, {"bb", "", 0, 0}, {"x", "", 0, 0}, {"a", "cccc", 2, 4}, {"b", "\x00", 2, 7}, {"c", "a", 0, 0}} {
		if keys, bytes := s.KeyBytes([]byte(x.key), []byte(x.end)); keys != x.keys || bytes != x.bytes {
			t.Errorf("%+v: got %d keys with %d bytes", x, keys, bytes)
		}
	}
}
