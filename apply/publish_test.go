package apply_test

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/mvcc"
)

// The caller owns the events of a batch, whether the machine keeps its own list or finds it too long.
func TestPublishedEventsStay(t *testing.T) {
	r := openReplica(t, filepath.Join(t.TempDir(), "db"))
	defer r.close()
	sizes := []int{3, 2, 5000, 0, 1, 1024, 1025, 3}
	var lists [][]mvcc.Event
	for batch, size := range sizes {
		for i := range size {
			r.do(&requestpb.InternalRaftRequest{Put: &rpcpb.PutRequest{Key: fmt.Append(nil, batch, i)}})
		}
		_, events := r.m.Publish()
		lists = append(lists, events)
	}
	for batch, events := range lists {
		if len(events) != sizes[batch] {
			t.Fatalf("batch %d has %d events, want %d", batch, len(events), sizes[batch])
		}
		for i, e := range events {
			if string(e.Key) != fmt.Sprint(batch, i) {
				t.Fatalf("event %d of batch %d has the key %q", i, batch, e.Key)
			}
		}
	}
}
