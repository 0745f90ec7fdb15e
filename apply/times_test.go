package apply_test

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/member"
)

func TestStamper(t *testing.T) {
	var s apply.Stamper
	for _, x := range []struct {
		why           string
		term          uint64
		ms            int64
		req           *requestpb.InternalRaftRequest
		want, dropped bool
	}{
		{"changes nothing for clients", 1, 5000, &requestpb.InternalRaftRequest{WindowEnd: &requestpb.WindowEndRequest{}}, false, false},
		{"a lease", 1, 5000, grantReq(1, 5), true, true},
		{"the first write", 1, 5000, put("k", "v", 0), true, true},
		{"its mark was dropped", 1, 5000, put("k", "v", 0), true, false},
		{"within a second", 1, 5999, put("k", "v", 0), false, false},
		{"after a second", 1, 6000, revoke(1, 1), true, false},
		{"the clock was set back", 1, 5999, put("k", "v", 0), true, false},
		{"another leader came between", 3, 6001, put("k", "v", 0), true, false},
	} {
		e := entryOf(t, 1, 1, x.req)
		size := len(e.Data)
		appended := s.Stamp(x.term, []*raftpb.Entry{entryOf(t, 1, 1, nil), e}, time.UnixMilli(x.ms))
		if (appended != nil) != x.want || (len(e.Data) > size) != x.want {
			t.Errorf("%s: %d bytes were added", x.why, len(e.Data)-size)
		}
		if appended != nil && !x.dropped {
			appended()
		}
	}
}

// Releases of a lower level would write revisions that the last mark seems to date.
func TestLowerLevelDropsTimes(t *testing.T) {
	r := newReplica(t)
	r.do(raise(member.LeaseLevel, testOrigin))
	r.do(put("k", "v", 0))
	r.m.Times.Mark(2, 5000)
	r.m.LowerLevel(member.OriginLevel)
	if ms, _ := r.m.Times.View(0, 2).Time(2); ms != 0 {
		t.Errorf("revision 2 has the time %d", ms)
	}
}
