package backend

import (
	"encoding/binary"
	"runtime/debug"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/coordd/coordd/mvcc/pages"
)

func TestUntestedBolt(t *testing.T) {
	for _, c := range []struct{ required, replacement, want string }{
		{testedBolt + ".7", "", ""},
		{testedBolt + "0.0", "", testedBolt + "0.0"},
		{testedBolt + ".0", "(devel)", ""},
		{testedBolt + ".0", "v1.4.3", "v1.4.3"},
		{"v1.99.0", testedBolt + ".0", ""},
	} {
		bolt := &debug.Module{Path: pages.BoltModule, Version: c.required}
		if c.replacement != "" {
			bolt.Replace = &debug.Module{Version: c.replacement}
		}
		if got := untestedBoltIn([]*debug.Module{{Path: "other", Version: "v2.0.0"}, bolt}); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

// A bug in code that runs under one or two guards remains a panic, and the file does not count as damaged.
func TestBugIsNoDamage(t *testing.T) {
	for name, bug := range map[string]func(key []byte){
		"panic":            func([]byte) { panic("bug") },
		"index":            func(key []byte) { _ = key[len(key)] },
		"nil pointer":      func([]byte) { new(Backend).db.Load().pageSize++ },
		"standard library": func([]byte) { binary.BigEndian.PutUint64(nil, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			b := memberWithRows(t, Options{})
			defer func() {
				if p := recover(); p == nil || b.Damage() != nil {
					t.Errorf("the panic is %v, and the damage %v", p, b.Damage())
				}
			}()
			_ = pages.TrapFaults(func() error {
				return b.ForEach(BucketMeta, func(key, _ []byte) error {
					bug(key)
					return nil
				})
			})
		})
	}
}

// bbolt returns a nil bucket if its name is damaged. A commit passes bbolt's panics on, as the deferred function does.
func TestPanicOfBoltIsDamage(t *testing.T) {
	err := pages.TrapFaults(func() error {
		defer func() { panic(recover()) }()
		var missing *bbolt.Bucket
		return missing.Put([]byte("key"), nil)
	})
	if !isDamage(err) {
		t.Errorf("got %v", err)
	}
}
