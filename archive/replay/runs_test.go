package replay

import (
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/archive"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

func TestReplayThroughRuns(t *testing.T) {
	testenv.SkipLong(t)
	const puts, firstRevision = 4100, 7
	c := expiryArchive(t)
	end := c.Clusters[0].Windows[0].End()
	put := must.Get((&requestpb.InternalRaftRequest{Put: &rpcpb.PutRequest{Key: []byte("k")}}).MarshalVT())(t)
	var logs []archive.Log
	for range puts {
		entry := &raftpb.Entry{Index: new(end.Index + 1), Term: new(uint64(1)), Data: put}
		l, object, err := c.EncodeLog(archive.Header{From: end}, []*raftpb.Entry{entry})
		must.OK(t, err)
		must.OK(t, os.WriteFile(filepath.Join(c.Location, l.Name()), object, 0o600))
		logs = append(logs, l)
		end = l.To
	}
	c = must.Get(c.Load(t.Context()))(t)
	if n := len(c.Clusters[0].Windows[0].Logs); n >= puts {
		t.Fatalf("the listing has %d logs, and so no runs", n)
	}
	// The replay must list again, because the second run changes.
	must.OK(t, c.Merge(t.Context(), &archive.Window{Logs: logs[1000:1005]}))
	for target, revision := range map[archive.Target]int64{
		{}:                      firstRevision + puts,
		{Position: logs[99].To}: firstRevision + 100,
	} {
		plan := must.Get(c.Choose(t.Context(), target))(t)
		state := must.Get(Build(t.Context(), c.Archive, plan, filepath.Join(t.TempDir(), "db"), Options{}))(t)
		if state.Revision != revision {
			t.Errorf("%+v: got revision %d, want %d", target, state.Revision, revision)
		}
	}
}
