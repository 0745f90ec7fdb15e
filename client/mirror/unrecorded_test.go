package mirror_test

import (
	"context"
	"errors"
	"maps"
	"strings"
	"testing"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/mirror"
	"github.com/coordd/coordd/internal/test/must"
)

// Without a record, nothing but copied keys is ever written to the cluster of the copy.
func TestWithoutRecord(t *testing.T) {
	p := newPair(t)
	w := p.watch(t, "", client.WithPrefix())
	defer w.Close()
	for range 2 {
		ctx, cancel := context.WithCancel(p.ctx)
		m := mirror.New(p.from.Client(), p.to.Client(), mirror.Keys("s/"), mirror.WithoutRecord(), mirror.MaxOps(2), mirror.DeleteExtra())
		ended := make(chan error, 1)
		go func() { ended <- m.Run(ctx) }()
		p.put(t, p.from, "s/a=1", "s/b=1")
		p.equal(t, "s/", "s/")
		p.del(t, p.from, "s/a")
		p.put(t, p.from, "s/c=1")
		p.equal(t, "s/", "s/")
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("run ended with %v", err)
		}
		p.del(t, p.from, "s/", client.WithPrefix())
	}
	p.put(t, p.to, "end=")
	for {
		r, err := w.Next(p.ctx)
		must.OK(t, err)
		for _, e := range r.Events {
			if key := string(e.Kv.Key); key == "end" {
				return
			} else if !strings.HasPrefix(key, "s/") {
				t.Errorf("the mirror wrote the key %q", key)
			}
		}
	}
}

// After a transaction without a response, the mirror writes the record. So transactions that arrive
// late do not change the copy while it runs.
func TestWithoutRecordLateRequests(t *testing.T) {
	p := newPair(t)
	conn := &holding{ClientConnInterface: p.to.Conn(), seen: map[string]bool{}}
	to, err := client.NewFromConn(conn)
	must.OK(t, err)
	defer to.Close() // always returns nil
	ctx, cancel := context.WithCancel(p.ctx)
	ended := make(chan error, 1)
	m := mirror.New(p.from.Client(), to, mirror.Keys("s/"), mirror.WithoutRecord())
	go func() { ended <- m.Run(ctx) }()
	for _, change := range []func(){
		func() { p.put(t, p.from, "s/a=1", "s/b=1") },
		func() { p.put(t, p.from, "s/a=2") },
		func() { p.del(t, p.from, "s/", client.WithPrefix()) },
		func() { p.put(t, p.from, "s/c=1") },
	} {
		change()
		p.equal(t, "s/", "s/")
		must.OK(t, conn.deliver(p.ctx))
		if got, want := p.read(t, p.to, "s/"), p.read(t, p.from, "s/"); !maps.Equal(got, want) {
			t.Errorf("late requests changed the copy to %v, want %v", got, want)
		}
	}
	if len(p.read(t, p.to, "\x00mirror/")) != 1 {
		t.Error("there is no record")
	}
	cancel()
	<-ended
	must.OK(t, conn.deliver(p.ctx)) // also the request that deletes the record
	if left := p.read(t, p.to, "\x00mirror/"); len(left) != 0 {
		t.Errorf("left %v", left)
	}
}
