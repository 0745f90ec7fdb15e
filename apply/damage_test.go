package apply_test

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/mvcc"
	"github.com/coordd/coordd/mvcc/backend"
)

// A damaged row that a write depends on stops the machine, not the process. Nothing of that entry
// reaches the file.
func TestDamagedFileEndsTheMachine(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	m, err := apply.Open(path, apply.Options{})
	if err != nil {
		t.Fatal(err)
	}
	m.Apply(entryOf(t, 1, 1, put("k", "v", 0)), nil)
	m.Publish()
	m.Backend.DeleteRows([]backend.CheckedRow{{Revision: backend.Revision{Main: 2}}})
	if err := m.Commit(true); err != nil {
		t.Fatal(err)
	}
	txn := &requestpb.InternalRaftRequest{Txn: &rpcpb.TxnRequest{Success: []*rpcpb.RequestOp{
		{Request: &rpcpb.RequestOp_RequestPut{RequestPut: put("other", "x", 0).Put}},
		{Request: &rpcpb.RequestOp_RequestPut{RequestPut: &rpcpb.PutRequest{Key: []byte("k"), IgnoreValue: true}}},
	}}}
	m.Apply(entryOf(t, 2, 1, txn), always)
	if err := m.Err(); !errors.As(err, new(mvcc.Damage)) || !strings.Contains(err.Error(), "remove this member") {
		t.Fatalf("after the loss of a row: %v", err)
	}
	if err := m.Commit(true); !errors.As(err, new(mvcc.Damage)) {
		t.Errorf("a damaged machine commits: %v", err)
	}
	// The machine follows changes of the cluster until it is replaced.
	for i, r := range []*requestpb.InternalRaftRequest{
		put("new", "x", 0), {LeaseGrant: &rpcpb.LeaseGrantRequest{ID: 7, TTL: 10}},
		{Alarm: &rpcpb.AlarmRequest{Action: rpcpb.AlarmRequest_ACTIVATE, MemberID: 9, Alarm: rpcpb.AlarmType_CORRUPT}},
	} {
		_, res := m.Apply(entryOf(t, uint64(i+3), 1, r), always)
		if needsKeys := r.Alarm == nil; errors.Is(res.Err, errs.ErrDiverged) != needsKeys {
			t.Errorf("%v: the caller gets %v", r, res.Err)
		}
	}
	if rev, events := m.Publish(); rev != 2 || len(events) > 0 || m.Leases.Len() > 0 {
		t.Errorf("a damaged machine publishes %v at revision %d, and has %d leases", events, rev, m.Leases.Len())
	}
	if !m.Alarms.Active(rpcpb.AlarmType_CORRUPT) || m.Position().Index != 5 {
		t.Errorf("the machine is at entry %d, with the alarms %v", m.Position().Index, m.Alarms.List())
	}
	if err := m.Close(); err != nil { // waits for views that are held
		t.Error(err)
	}
	if pos, err := backend.PositionOf(path); err != nil || pos.Index != 1 {
		t.Errorf("the file stands at %v, %v", pos, err)
	}
}

// Only a compare of the value reads the data file. So the apply loop does not wait for the disk to compare
// revisions. The lost row shows whether it is read.
func TestComparesOfNumbersReadNoRow(t *testing.T) {
	m, err := apply.Open(filepath.Join(t.TempDir(), "db"), apply.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	m.Apply(entryOf(t, 1, 1, put("k", "v", 0)), nil)
	m.Publish()
	m.Backend.DeleteRows([]backend.CheckedRow{{Revision: backend.Revision{Main: 2}}})
	if err := m.Commit(true); err != nil {
		t.Fatal(err)
	}
	holds := func(index uint64, c *rpcpb.Compare) bool {
		c.Key = []byte("k")
		req := &requestpb.InternalRaftRequest{Txn: &rpcpb.TxnRequest{Compare: []*rpcpb.Compare{c}}}
		_, res := m.Apply(entryOf(t, index, 1, req), always)
		resp, _ := res.Response.(*rpcpb.TxnResponse)
		return resp.GetSucceeded()
	}
	for i, c := range []*rpcpb.Compare{
		{Target: rpcpb.Compare_MOD, TargetUnion: &rpcpb.Compare_ModRevision{ModRevision: 2}},
		{Target: rpcpb.Compare_CREATE, TargetUnion: &rpcpb.Compare_CreateRevision{CreateRevision: 2}},
		{Target: rpcpb.Compare_VERSION, TargetUnion: &rpcpb.Compare_Version{Version: 1}, RangeEnd: []byte("l")},
		{Target: rpcpb.Compare_LEASE},
	} {
		if !holds(uint64(i+2), c) {
			t.Errorf("%v does not hold: %v", c, m.Err())
		}
	}
	if holds(6, &rpcpb.Compare{Target: rpcpb.Compare_VALUE}) || !errors.As(m.Err(), new(mvcc.Damage)) {
		t.Errorf("after a compare of the lost value: %v", m.Err())
	}
}
