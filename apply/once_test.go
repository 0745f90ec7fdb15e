package apply_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/apply/outcome"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/member"
)

const testOrigin = 7

func withID(r *requestpb.InternalRaftRequest, slot, sequence, since uint64) *requestpb.InternalRaftRequest {
	r.Header = &requestpb.RequestHeader{Write: &coorddpb.WriteID{Client: 1, Slot: slot, Sequence: sequence, Origin: testOrigin, Since: since}}
	return r
}

func withKey(r *requestpb.InternalRaftRequest, name, user string) *requestpb.InternalRaftRequest {
	data, _ := r.MarshalVT()
	r.Header = &requestpb.RequestHeader{Username: user, Key: outcome.NewKey(name, user, data)}
	return r
}

func (r *replica) wantError(req *requestpb.InternalRaftRequest, want error) {
	r.t.Helper()
	if res := r.append(1, req); !errors.Is(res.Err, want) || len(res.Events) > 0 && want != nil {
		r.t.Fatalf("%v: got error %v and %d events, want %v", req, res.Err, len(res.Events), want)
	}
}

func (r *replica) wantRepeat(req *requestpb.InternalRaftRequest, revision int64) {
	r.t.Helper()
	res := r.append(1, req)
	if resp, _ := res.Response.(*rpcpb.PutResponse); res.Err != nil || len(res.Events) > 0 || resp.GetHeader().GetRevision() != revision {
		r.t.Fatalf("%v: got %v, %v and %d events, want only revision %d", req, res.Response, res.Err, len(res.Events), revision)
	}
}

// Any write can be sent again at any time. That changes nothing, and gives the first result. Only its pairs can be
// gone, after a compaction or the loss of a permission.
func TestRepeatedWritesAgainstModel(t *testing.T) {
	testenv.SkipLong(t)
	type sent struct {
		req *requestpb.InternalRaftRequest
		res apply.Result
		rev int64 // before it
	}
	dir, run := t.TempDir(), 0
	rapid.Check(t, func(t *rapid.T) {
		run++
		r := openReplica(t, filepath.Join(dir, fmt.Sprint(run)))
		defer func() { _ = r.m.Close() }()
		r.do(raise(member.FailoverLevel, testOrigin))
		m := newModel()
		r.setUp(t, m)
		var writes []sent
		for i := range rapid.IntRange(1, 60).Draw(t, "length") {
			req, before := drawRequest(t, m, 1), m.rev
			write := req.Put != nil || req.Txn != nil || req.DeleteRange != nil
			if write && i%2 == 0 {
				req.Header.Write = &coorddpb.WriteID{Slot: uint64(i), Origin: testOrigin}
			} else if write {
				req.Header.Key = outcome.NewKey(fmt.Sprint(i), req.Header.Username, nil)
			}
			refused := m.alarmed(req) != nil || m.permitted(req) != nil
			res := r.append(1, req)
			want, err := m.apply(req, 1)
			compareOutcome(t, req, res, m, want, err)
			if write && !refused {
				writes = append(writes, sent{req, res, before})
			}
			disturb(t, r)
			for _, w := range writes[max(0, len(writes)-1-rapid.IntRange(0, 5).Draw(t, "repeats")):] {
				got := r.append(1, w.req)
				mayBeGone := m.permitted(w.req) != nil || m.compacted > w.rev || m.compacted > 0 && readsHistory(w.req.Txn)
				switch {
				case len(got.Events) > 0:
					t.Fatalf("%v has run again", w.req)
				case got.Err == errs.ErrCorrupt && m.alarmed(w.req) == errs.ErrCorrupt:
				case got.Err == errs.ErrResponseGone && w.res.Err == nil && mayBeGone:
				case got.Err != w.res.Err || !sameMessage(got.Response, w.res.Response):
					t.Fatalf("%v:\n got %v, %v\nwant %v, %v", w.req, got.Response, got.Err, w.res.Response, w.res.Err)
				}
			}
		}
		compareState(t, r, m)
	})
}

func readsHistory(r *rpcpb.TxnRequest) bool {
	for _, ops := range [][]*rpcpb.RequestOp{r.GetSuccess(), r.GetFailure()} {
		for _, op := range ops {
			if op.GetRequestRange().GetRevision() > 0 || readsHistory(op.GetRequestTxn()) {
				return true
			}
		}
	}
	return false
}

func remembering(t *testing.T) *replica {
	r := newReplica(t)
	r.do(raise(member.FailoverLevel, testOrigin))
	return r
}

func TestWriteWhoseOutcomeMayBeDroppedDoesNotRun(t *testing.T) {
	r := remembering(t)
	write := func(slot, sequence, since uint64) *requestpb.InternalRaftRequest {
		req := withID(put("k", "v", 0), slot, sequence, since)
		req.Header.Room = 300 // two slots
		return req
	}
	r.do(write(1, 1, 1)) // entry and revision 2
	r.do(write(1, 2, 1))
	r.wantError(write(1, 1, 1), errs.ErrOutcomeDropped) // arrives late
	r.do(write(2, 1, 1))
	r.do(write(3, 1, 1)) // displaces slot 1, which entry 3 has used last
	for range 2 {
		if got := r.m.Outcomes.Stats().Slots; got != 2 {
			t.Fatalf("%d slots", got)
		}
		r.wantRepeat(write(2, 1, 1), 4)
		r.wantError(write(1, 2, 1), errs.ErrOutcomeDropped)
		r.wantError(write(9, 1, 2), errs.ErrOutcomeDropped)
		must.OK(t, r.m.Commit(true))
		r.crash()
	}
	r.do(write(1, 3, 3))
	r.wantError(write(2, 1, 1), errs.ErrOutcomeDropped) // was used least recently, also after the restart
	r.wantRepeat(write(3, 1, 1), 5)

	other, elsewhere := write(3, 1, 1), write(3, 1, 1)
	other.Header.Username, elsewhere.Header.Write.Origin = "other", testOrigin+1
	r.wantError(other, errs.ErrOutcomeDropped)
	r.wantError(elsewhere, errs.ErrOutcomeDropped)
	r.wantError(withID(&requestpb.InternalRaftRequest{Txn: new(rpcpb.TxnRequest)}, 3, 1, 1), errs.ErrOutcomeDropped) // another request
}

func TestRepeatUnderAlarm(t *testing.T) {
	r := remembering(t)
	r.do(withID(put("k", "1", 0), 1, 1, 1))
	r.do(alarmReq(rpcpb.AlarmRequest_ACTIVATE, 1, rpcpb.AlarmType_NOSPACE))
	r.wantRepeat(withID(put("k", "1", 0), 1, 1, 1), 2)
	r.wantError(withKey(put("k", "2", 0), "a", ""), errs.ErrNoSpace)
	r.do(alarmReq(rpcpb.AlarmRequest_DEACTIVATE, 1, rpcpb.AlarmType_NOSPACE))
	r.do(withKey(put("k", "2", 0), "a", ""))
}

func TestIdempotencyKeys(t *testing.T) {
	r := remembering(t)
	write := func(name, user string) *requestpb.InternalRaftRequest {
		req := withKey(put("k", "v", 0), name, user)
		req.Header.Room = 200 // two keys for each user, and seven for all
		return req
	}
	endEpoch := func(epoch uint64) {
		r.do(&requestpb.InternalRaftRequest{EpochEnd: &requestpb.EpochEndRequest{Epoch: epoch}})
	}
	r.do(write("a", "u"))
	endEpoch(0)
	r.do(write("b", "u"))
	r.wantError(write("c", "u"), errs.ErrTooManyIdempotencyKeys)
	r.wantError(withKey(put("k", "other", 0), "a", "u"), errs.ErrIdempotencyKeyReused)
	for i := range 5 {
		r.wantError(write("a", fmt.Sprint(i)), nil)
	}
	r.wantError(write("a", "last"), errs.ErrTooManyIdempotencyKeys)
	for epoch := uint64(1); epoch <= 11; epoch++ {
		r.wantRepeat(write("a", "u"), 2)
		endEpoch(epoch)
		endEpoch(epoch) // by another member
		must.OK(t, r.m.Commit(true))
		r.crash()
	}
	r.wantRepeat(write("b", "u"), 3)
	if res := r.append(1, write("a", "u")); len(res.Events) != 1 {
		t.Fatalf("the key has not expired: %v", res)
	}
}

// A cluster from restored data knows the keys, but no slots. Older releases get no rows.
func TestOutcomesInNewCluster(t *testing.T) {
	for _, c := range []struct {
		successor bool
		clock     apply.Clock
		want      outcome.Stats
	}{{true, "", outcome.Stats{Keys: 1}}, {false, "", outcome.Stats{Keys: 1}}, {true, apply.LongClock, outcome.Stats{}}} {
		r := remembering(t)
		r.do(withID(put("k", "v", 0), 1, 1, 1))
		r.do(withKey(put("k", "v", 0), "a", ""))
		must.OK(t, r.m.Commit(true))
		must.OK(t, r.m.SetClock(c.clock))
		must.OK(t, r.m.Found(3, 1, []member.Member{{ID: 1, PeerURLs: []string{"http://a:2380"}}}, c.successor))
		r.close()
		r.open()
		if got := r.m.Outcomes.Stats(); got != c.want {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}

// Writes that change no key do not let unwritten slots pile up.
func TestUnwrittenSlotsAreBounded(t *testing.T) {
	r := remembering(t)
	must.OK(t, r.m.Commit(true))
	req := withID(&requestpb.InternalRaftRequest{Txn: new(rpcpb.TxnRequest)}, 0, 1, 1)
	for slot := range uint64(10_000) {
		req = proto.CloneOf(req)
		req.Header.Write.Client = slot
		r.do(req)
		must.OK(t, r.m.CommitIfDue())
	}
	if n := r.m.Outcomes.Pending(); n != 0 {
		t.Fatalf("%d slots are not written", n)
	}
}

// The checksum of the outcomes changes with each part of the table, and not with a restart.
func TestChecksumOfOutcomes(t *testing.T) {
	small := func(r *requestpb.InternalRaftRequest) *requestpb.InternalRaftRequest {
		r.Header.Room = 300
		return r
	}
	requests := []*requestpb.InternalRaftRequest{
		withID(put("k", "v", 0), 1, 1, 1), withID(put("k", "v", 0), 1, 2, 1), withID(put("k", "v", 9), 2, 1, 1),
		small(withID(put("k", "v", 0), 3, 1, 1)), withKey(put("k", "v", 0), "a", ""), withKey(put("k", "v", 0), "a", "u"),
	}
	for epoch := range uint64(13) { // the keys expire
		requests = append(requests, &requestpb.InternalRaftRequest{EpochEnd: &requestpb.EpochEndRequest{Epoch: epoch}})
	}
	running, restarted, seen := remembering(t), remembering(t), map[uint32]bool{0: true}
	sum := func(r *replica) uint32 {
		return r.append(1, &requestpb.InternalRaftRequest{WindowEnd: new(requestpb.WindowEndRequest)}).Window.Outcomes
	}
	var all uint32
	for _, req := range requests {
		running.append(1, req)
		restarted.append(1, req)
		must.OK(t, restarted.m.Commit(true))
		restarted.crash()
		last := sum(running)
		if last != sum(restarted) || seen[last] {
			t.Fatalf("after %v: checksum %x differs after a restart, or is not new", req, last)
		}
		seen[last], all = true, all+last
	}
	if want := uint32(0xe583868c); all != want {
		t.Errorf("the checksums add up to %#x, and in earlier releases to %#x: increase backend.WindowVersion", all, want)
	}
}
