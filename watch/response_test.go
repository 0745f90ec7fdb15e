package watch

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/mvcc"
)

// drawPair returns a random stored pair. Some are so long that their events consist of parts.
func drawPair(t *rapid.T, label string) *kvpb.KeyValue {
	value := rapid.SliceOfN(rapid.Byte(), 0, 300).Draw(t, label+" value")
	return &kvpb.KeyValue{
		Key:            rapid.SliceOfN(rapid.Byte(), 1, 200).Draw(t, label+" key"),
		Value:          bytes.Repeat(value, rapid.SampledFrom([]int{1, splitFrom}).Draw(t, label+" repeats")),
		CreateRevision: rapid.Int64Range(1, 1<<40).Draw(t, label+" create"),
		ModRevision:    rapid.Int64Range(1, 1<<62).Draw(t, label+" mod"),
		Version:        rapid.Int64Range(1, 1000).Draw(t, label+" version"),
		Lease:          rapid.Int64().Draw(t, label+" lease"),
	}
}

func marshal(t fataler, m interface{ MarshalVT() ([]byte, error) }) []byte {
	b, err := m.MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// TestWire checks that the generated decoder understands the encoding of events and responses.
func TestWire(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		want := &rpcpb.WatchResponse{WatchId: rapid.Int64().Draw(t, "id"), Fragment: rapid.Bool().Draw(t, "fragment")}
		var src []mvcc.Event
		var prev [][]byte
		withPrev := rapid.Bool().Draw(t, "with previous")
		for range rapid.IntRange(0, 5).Draw(t, "events") {
			kv := drawPair(t, "pair")
			e := mvcc.Event{Rev: mvcc.Revision{Main: kv.ModRevision}, Key: kv.Key, Version: kv.Version}
			ev := &kvpb.Event{Kv: kv}
			if e.Tombstone = rapid.Bool().Draw(t, "delete"); e.Tombstone {
				ev.Type = kvpb.Event_DELETE
				ev.Kv = &kvpb.KeyValue{Key: kv.Key, ModRevision: kv.ModRevision}
			}
			e.Row = marshal(t, ev.Kv)
			var p []byte
			if withPrev && rapid.Bool().Draw(t, "has previous") {
				ev.PrevKv = drawPair(t, "previous")
				p = marshal(t, ev.PrevKv)
			}
			want.Events = append(want.Events, ev)
			src, prev = append(src, e), append(prev, p)
		}
		r := Response{WatchID: want.WatchId, Fragment: want.Fragment, events: encodeBatch(src, rapid.Bool().Draw(t, "keep rows"))}
		for i, e := range r.events {
			if !bytes.Equal(e.key, src[i].Key) || e.rev != src[i].Rev.Main {
				t.Fatalf("event %d: key %q revision %d, want %q %d", i, e.key, e.rev, src[i].Key, src[i].Rev.Main)
			}
			if prev[i] != nil {
				r.events[i] = e.addPrev(prev[i])
			}
		}
		if len(src) == 0 {
			r.Created = rapid.Bool().Draw(t, "created")
			r.Canceled = rapid.Bool().Draw(t, "canceled")
			r.CompactRevision = rapid.Int64().Draw(t, "compacted")
			r.Reason = rapid.String().Draw(t, "reason")
			want.Created, want.Canceled, want.CompactRevision, want.CancelReason = r.Created, r.Canceled, r.CompactRevision, r.Reason
		} else if !r.Fragment {
			w := newWatcher(nil, want.WatchId, CreateOptions{Key: []byte("k")})
			r.idField = w.idField
		}
		wire := bytes.Join(r.AppendWire(nil), nil)
		if len(wire) != r.wireSize() {
			t.Fatalf("%d bytes, announced %d", len(wire), r.wireSize())
		}
		got := new(rpcpb.WatchResponse)
		if err := got.UnmarshalVT(wire); err != nil {
			t.Fatal(err)
		}
		if !proto.Equal(got, want) {
			t.Fatalf("got  %v\nwant %v", got, want)
		}
		events, err := r.Events()
		if err != nil || len(events) != len(want.Events) {
			t.Fatalf("%d events, error %v", len(events), err)
		}
		for i := range events {
			if !proto.Equal(events[i], want.Events[i]) {
				t.Fatalf("event %d: %v, want %v", i, events[i], want.Events[i])
			}
		}
	})
}

// TestKeyNotFirst checks that a row whose first field is not the key is delivered, too.
func TestKeyNotFirst(t *testing.T) {
	row := append([]byte{0x18, 7}, marshal(t, &kvpb.KeyValue{Key: []byte("k")})...)
	e := encode(&mvcc.Event{Rev: mvcc.Revision{Main: 7}, Key: []byte("k"), Row: row})
	r := Response{events: []*event{e}}
	got, err := r.Events()
	if err != nil || string(e.key) != "k" || string(got[0].Kv.Key) != "k" || got[0].Kv.ModRevision != 7 {
		t.Fatalf("key %q, event %v, error %v", e.key, got, err)
	}
	if e := encode(&mvcc.Event{Key: []byte("k"), Row: []byte{0x18}}); string(e.key) != "k" {
		t.Fatalf("key %q of a row cut short", e.key)
	} else if _, err := (&Response{events: []*event{e}}).Events(); err == nil {
		t.Fatal("a row cut short was decoded")
	}
}

// TestJoin checks that responses are joined only for a watcher with many, and never across an answer.
func TestJoin(t *testing.T) {
	a := &watcher{id: 1}
	b := &watcher{id: 2}
	var queue []entry
	rev := int64(1)
	add := func(w *watcher, n int) {
		for range n {
			rev++
			queue = append(queue, entry{w: w, event: &event{rev: rev, wire: []byte{1}}, rev: rev})
		}
	}
	add(a, 5)                                                                     // 2 to 6
	add(b, 3)                                                                     // 7 to 9
	add(a, 1)                                                                     // 10
	queue = append(queue, entry{answer: &Response{WatchID: NoID, Revision: rev}}) // a notice of 10
	add(a, 3)                                                                     // 11 to 13
	c := converter{limit: 1 << 20, fragment: 1 << 20}
	out := c.convert(nil, queue)
	got := ""
	for _, r := range out {
		got += fmt.Sprintf("%d@%d:%d ", r.WatchID, r.Revision, r.Len())
	}
	want := "1@10:6 2@7:1 2@8:1 2@9:1 -1@10:0 1@11:1 1@12:1 1@13:1 "
	if got != want {
		t.Fatalf("got %s, want %s", got, want)
	}
	for i, e := range out[0].events {
		if want := []int64{2, 3, 4, 5, 6, 10}[i]; e.rev != want {
			t.Fatalf("event %d of the joined response has revision %d, want %d", i, e.rev, want)
		}
	}
}

// TestResponseBound checks that the events of watchers arrive in order, with whole revisions, in responses that exceed
// the limit only if one revision does.
func TestResponseBound(t *testing.T) {
	const limit = 100
	rapid.Check(t, func(t *rapid.T) {
		c := converter{limit: limit, fragment: 1 << 20}
		for range 2 { // the second time with memory used before
			watchers := []*watcher{{id: 0}, {id: 1}, {id: 2}}
			want := make([][]*event, len(watchers))
			var queue []entry
			rev := int64(0)
			for range rapid.IntRange(0, 12).Draw(t, "batches") {
				begin, n := len(queue), rapid.IntRange(1, 5).Draw(t, "revisions")
				for range n {
					rev++
					for range rapid.IntRange(1, 4).Draw(t, "events") {
						e := &event{rev: rev, wire: make([]byte, rapid.IntRange(1, 60).Draw(t, "size"))}
						for i, w := range watchers {
							if rapid.Bool().Draw(t, "matches") {
								queue = append(queue, entry{w: w, event: e})
								want[i] = append(want[i], e)
							}
						}
					}
				}
				for i := range queue[begin:] {
					queue[begin+i].rev = rev
				}
			}
			got := make([][]*event, len(watchers))
			for _, r := range c.convert(nil, queue) {
				before := got[r.WatchID]
				if len(before) > 0 && before[len(before)-1].rev == r.events[0].rev {
					t.Fatalf("revision %d is in two responses", r.events[0].rev)
				}
				if last := r.events[len(r.events)-1].rev; r.wireSize() > limit && r.events[0].rev != last || r.Revision < last {
					t.Fatalf("%d bytes with revisions %d to %d, header revision %d", r.wireSize(), r.events[0].rev, last, r.Revision)
				}
				got[r.WatchID] = append(before, r.events...)
			}
			for i := range want {
				if !slices.Equal(got[i], want[i]) {
					t.Fatalf("watcher %d: %d events, want %d in order", i, len(got[i]), len(want[i]))
				}
			}
			c.release()
		}
	})
}
