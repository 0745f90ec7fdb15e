package console

import (
	"testing"
	"time"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
)

func TestHistoryMarksExpiry(t *testing.T) {
	testenv.SkipLong(t)
	s := newSite(t, nil)
	ctx, c := testnode.Context(t), s.node.Client()
	testnode.AwaitLeaseLevel(t, c)
	s.put("k")
	s.must(c.Delete(ctx, "k"))
	put, err := c.Put(ctx, "k", "v", client.WithTTL(time.Second))
	must.OK(t, err)
	w := c.Watch(ctx, "k", client.WithRev(put.Header.Revision+1))
	defer w.Close()
	if r, err := w.Next(ctx); err != nil || r.Events[0].Type != kvpb.Event_DELETE {
		t.Fatalf("got %v, %v", r, err)
	}
	for _, prefix := range []bool{false, true} {
		got := all[revision](s, "history", query{Key: []byte("k"), Prefix: prefix})
		if len(got) != 4 || !got[0].Changes[0].Expired || got[2].Changes[0].Expired {
			t.Errorf("prefix %v: got %+v", prefix, got)
		}
	}
}
