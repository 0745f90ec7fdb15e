package watch

import "testing"

// A watcher with a tail gets the last events of each old revision in its range, and other watchers get all.
func TestTail(t *testing.T) {
	d := testDB(t, Options{})
	var puts []op
	for _, key := range []string{"a", "b", "c", "d", "e", "f", "z"} {
		puts = append(puts, op{key: key, value: "1"})
	}
	d.txn(puts...)
	d.publish()
	d.put("a", "2")
	for _, test := range []struct {
		tail int64
		want string
	}{
		{1, "0@3 f=1@2 a=2@3"},
		{3, "0@3 d=1@2 e=1@2 f=1@2 a=2@3"},
		{0, "0@3 a=1@2 b=1@2 c=1@2 d=1@2 e=1@2 f=1@2 a=2@3"},
		{-1, "0@3 a=1@2 b=1@2 c=1@2 d=1@2 e=1@2 f=1@2 a=2@3"},
	} {
		s := d.open(StreamOptions{})
		create(t, s, CreateOptions{Key: []byte("a"), End: []byte("g"), Start: 2, Tail: test.tail})
		want(t, s, "0@3 created", test.want)
		s.Close()
	}
}
