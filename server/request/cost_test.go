package request

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/mvcc"
)

// costMember has 1,000 keys with the prefix "k", and a large value in the key "v0".
type costMember struct {
	kv               *mvcc.Store
	maxSteps, values int64
}

func (m *costMember) ReadKeys(f func(*mvcc.Store) error) error { return f(m.kv) }
func (m *costMember) CatchUp(context.Context) error            { m.kv.Publish(); return nil }
func (m *costMember) MaxSteps() int64                          { return m.maxSteps }
func (m *costMember) LargestValues() int64                     { return m.values }

func newMember(t *testing.T, maxSteps int64) *costMember {
	machine, err := apply.Open(filepath.Join(t.TempDir(), "db"), apply.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = machine.Close() })
	m := &costMember{kv: machine.KV, maxSteps: maxSteps, values: 10}
	m.write("k", 1000, 0)
	m.write("v", 1, 128_000)
	m.kv.Publish()
	return m
}

// write writes keys without publishing them.
func (m *costMember) write(prefix string, keys, size int) {
	t := m.kv.Begin()
	for i := range keys {
		t.Put(fmt.Append(nil, prefix, i), make([]byte, size), 0)
	}
	t.End()
}

func times(n int, ops ...*rpcpb.RequestOp) *requestpb.InternalRaftRequest {
	return &requestpb.InternalRaftRequest{Txn: &rpcpb.TxnRequest{Failure: slices.Repeat(ops, n)}}
}

func compare(key, end string, target rpcpb.Compare_CompareTarget) *rpcpb.RequestOp {
	c := &rpcpb.Compare{Key: []byte(key), RangeEnd: []byte(end), Target: target}
	return &rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestTxn{RequestTxn: &rpcpb.TxnRequest{Compare: []*rpcpb.Compare{c}}}}
}

func list(r *rpcpb.RangeRequest) *rpcpb.RequestOp {
	r.Key, r.RangeEnd = []byte("k"), []byte("l")
	return &rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestRange{RequestRange: r}}
}

func put(key string, keep bool) *rpcpb.RequestOp {
	return &rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestPut{RequestPut: &rpcpb.PutRequest{Key: []byte(key), IgnoreValue: keep}}}
}

func (m *costMember) refuses(t *testing.T, r *requestpb.InternalRaftRequest) bool {
	t.Helper()
	var turns CostLimiter
	_, turn, err := turns.Await(t.Context(), m, "", r, time.Hour)
	if turn.End(); len(turns.users) > 0 || err != nil && !strings.Contains(err.Error(), "--max-txn-keys") {
		t.Errorf("error %v, and %d queues are left", err, len(turns.users))
	}
	return err != nil
}

func TestLimitOfWork(t *testing.T) {
	testenv.SkipSequential(t)
	m := newMember(t, 80_000)
	m.write(strings.Repeat("x", 999<<10), 1, 0)
	for name, x := range map[string]struct {
		op   *rpcpb.RequestOp
		most int
	}{
		"compare":           {compare("k", "l", rpcpb.Compare_MOD), 82},
		"compare of values": {compare("k", "l", rpcpb.Compare_VALUE), 22},
		"large value":       {compare("v0", "", rpcpb.Compare_VALUE), 626},
		"long key":          {compare("x", "\x00", rpcpb.Compare_MOD), 82},
		"read":              {list(&rpcpb.RangeRequest{}), 22},
		"limit":             {list(&rpcpb.RangeRequest{Limit: 10}), 2002},
		"filter":            {list(&rpcpb.RangeRequest{Limit: 1, MinModRevision: 99}), 22},
		"sort":              {list(&rpcpb.RangeRequest{Limit: 1, SortOrder: rpcpb.RangeRequest_DESCEND}), 12},
		"count of the past": {list(&rpcpb.RangeRequest{CountOnly: true, Revision: 1}), 82},
		"future revision":   {list(&rpcpb.RangeRequest{Revision: 99}), 18},
		"kept value":        {put("v0", true), 22},
	} {
		if m.refuses(t, times(x.most, x.op)) || !m.refuses(t, times(x.most+1, x.op)) {
			t.Errorf("%s: the limit is not %d operations", name, x.most)
		}
	}
	if !m.refuses(t, times(22, put("k", false), list(&rpcpb.RangeRequest{}))) {
		t.Error("reads are not charged for the puts of their transaction")
	}
}

func TestWorkThatIsNeverRefused(t *testing.T) {
	m := newMember(t, 1)
	deletion := &rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestDeleteRange{
		RequestDeleteRange: &rpcpb.DeleteRangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, PrevKv: true},
	}}
	for i, r := range []*requestpb.InternalRaftRequest{
		times(2048, deletion, put("a", false), compare("v0", "", rpcpb.Compare_MOD), list(&rpcpb.RangeRequest{CountOnly: true})),
		times(1, compare("k", "l", rpcpb.Compare_MOD), list(&rpcpb.RangeRequest{}), deletion),
	} {
		if m.refuses(t, r) {
			t.Errorf("request %d was refused", i)
		}
	}
}

func TestLaggingMemberCatchesUp(t *testing.T) {
	m := newMember(t, 80_000)
	if m.write("n", 1000, 0); !m.refuses(t, times(100, compare("n", "o", rpcpb.Compare_MOD))) {
		t.Error("new keys were not counted")
	}
	if m.write("k", 1, 128_000); !m.refuses(t, times(100, put("k0", true))) {
		t.Error("a new value was not counted")
	}
}

func TestTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, turns := newMember(t, capacity), new(CostLimiter)
		await := func(user string, r *requestpb.InternalRaftRequest, want error) (Cost, Turn) {
			t.Helper()
			c, turn, err := turns.Await(t.Context(), m, user, r, time.Minute)
			if !errors.Is(err, want) {
				t.Fatalf("got %v, want %v", err, want)
			}
			return c, turn
		}
		costly, keep := times(20, list(&rpcpb.RangeRequest{})), times(1, put("k0", true))
		_, first := await("a", costly, nil)
		await("a", costly, errs.ErrTooManyRequests)
		await("a", times(1, compare("k0", "", rpcpb.Compare_MOD), put("k0", false)), nil)
		await("a", times(100, list(&rpcpb.RangeRequest{CountOnly: true})), errs.ErrTooManyRequests)
		await("b", costly, nil)

		for range m.values - 1 { // each may store the largest value
			await("c", keep, nil)
		}
		await("c", keep, errs.ErrTooManyRequests)

		go func() {
			synctest.Wait()
			m.write("k", 1, 10<<20)
			m.kv.Publish()
			first.End()
		}()
		if c, _ := await("a", keep, nil); c.Copied != 10<<20 {
			t.Errorf("the cost after a wait is %+v", c)
		}
		await("a", keep, errs.ErrTooManyRequests) // that write has become heavy
	})
}

func TestPlainPutAllocatesNothing(t *testing.T) {
	m, turns := &costMember{maxSteps: capacity}, new(CostLimiter)
	r := &requestpb.InternalRaftRequest{Put: put("k", false).GetRequestPut()}
	if n := testing.AllocsPerRun(100, func() { _, _, _ = turns.Await(t.Context(), m, "", r, 0) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
