package integration

import (
	"fmt"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/internal/test/must"
)

// collect waits for n events and returns them.
func collect(t *testing.T, ch clientv3.WatchChan, n int) []*clientv3.Event {
	t.Helper()
	var events []*clientv3.Event
	limit := time.After(30 * time.Second)
	for len(events) < n {
		select {
		case r, ok := <-ch:
			if !ok || r.Err() != nil {
				t.Fatalf("the watch ended after %d of %d events: %v", len(events), n, r.Err())
			}
			events = append(events, r.Events...)
		case <-limit:
			t.Fatalf("received only %d of %d events", len(events), n)
		}
	}
	return events
}

func watchChanges(t *testing.T, s testCluster) {
	ctx := limited(t)
	writer := s.Etcd(t)
	k := key(t, "k")
	catchUp(t, s) // each member must have a leader
	var channels []clientv3.WatchChan
	for i := range s.Size() {
		ch := s.Etcd(t, i).Watch(clientv3.WithRequireLeader(ctx), key(t, ""), clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithCreatedNotify())
		if r := <-ch; !r.Created {
			t.Errorf("the first response of member %d is not that of the creation: %v", i, r)
		}
		channels = append(channels, ch)
	}
	must.Get(writer.Put(ctx, k, "one"))(t)
	must.Get(writer.Txn(ctx).Then(clientv3.OpPut(k, "two"), clientv3.OpPut(key(t, "other"), "x")).Commit())(t)
	must.Get(writer.Delete(ctx, key(t, ""), clientv3.WithPrefix()))(t)
	for i, ch := range channels {
		events := collect(t, ch, 5)
		var got string
		for _, e := range events {
			got += fmt.Sprintf("%s %d %q; ", e.Type, e.Kv.ModRevision-events[0].Kv.ModRevision, e.PrevKv.GetValue())
		}
		if want := `PUT 0 ""; PUT 1 "one"; PUT 1 ""; DELETE 2 "two"; DELETE 2 "x"; `; got != want {
			t.Errorf("member %d: %s, want %s", i, got, want)
		}
		if !events[0].IsCreate() || !events[1].IsModify() {
			t.Errorf("member %d: the first put must be a creation, and the second a modification: %v", i, events)
		}
	}
}

func watchHistory(t *testing.T, s testCluster) {
	ctx, c := limited(t), s.Etcd(t)
	catchUp(t, s) // an earlier case has moved the leader
	first := must.Get(c.Put(ctx, key(t, "k"), "0"))(t).Header.Revision
	for i := range 199 {
		must.Get(c.Put(ctx, key(t, "k"), fmt.Sprint(i+1)))(t)
	}
	for i := range s.Size() {
		for n, e := range collect(t, s.Etcd(t, i).Watch(ctx, key(t, "k"), clientv3.WithRev(first)), 200) {
			if e.Kv.ModRevision != first+int64(n) || string(e.Kv.Value) != fmt.Sprint(n) {
				t.Fatalf("member %d: event %d is %v", i, n, e)
			}
		}
	}
	puts := c.Watch(ctx, key(t, "k"), clientv3.WithRev(first), clientv3.WithFilterDelete())
	deletes := c.Watch(ctx, key(t, "k"), clientv3.WithRev(first), clientv3.WithFilterPut())
	must.Get(c.Delete(ctx, key(t, "k")))(t)
	must.Get(c.Put(ctx, key(t, "k"), "200"))(t)
	if e := collect(t, puts, 201)[200]; string(e.Kv.Value) != "200" {
		t.Errorf("the last put is %v, want value 200", e)
	}
	if e := collect(t, deletes, 1)[0]; e.Type != clientv3.EventTypeDelete {
		t.Errorf("the first event without puts is %v, want a deletion", e)
	}
}

// manyWatchers checks that many watches receive all events while they share a stream with a slow
// reader and a connection with large reads.
func manyWatchers(t *testing.T, s testCluster) {
	ctx, c := limited(t), s.Etcd(t)
	const watchers, puts = 200, 50
	slow := c.Watch(ctx, key(t, "k"))
	var got sync.WaitGroup
	var channels []clientv3.WatchChan
	for range watchers {
		ch := c.Watch(ctx, key(t, "k"), clientv3.WithCreatedNotify())
		<-ch
		channels = append(channels, ch)
	}
	for _, ch := range channels {
		got.Go(func() {
			for n := 0; n < puts; {
				r, ok := <-ch
				if !ok || r.Err() != nil {
					t.Errorf("a watch ended: %v", r.Err())
					return
				}
				for _, e := range r.Events {
					if string(e.Kv.Value[:3]) != fmt.Sprintf("%03d", n) {
						t.Errorf("event %d is %.3s", n, e.Kv.Value)
						return
					}
					n++
				}
			}
		})
	}
	pad := string(make([]byte, 10_000))
	for i := range puts {
		must.Get(c.Put(ctx, key(t, "k"), fmt.Sprintf("%03d", i)+pad))(t)
		must.Get(c.Get(ctx, "\x00", clientv3.WithFromKey(), clientv3.WithLimit(1000)))(t)
	}
	got.Wait()
	if e := collect(t, slow, puts)[puts-1]; string(e.Kv.Value[:3]) != fmt.Sprintf("%03d", puts-1) {
		t.Errorf("the slow reader's last event is %.3s", e.Kv.Value)
	}
}
