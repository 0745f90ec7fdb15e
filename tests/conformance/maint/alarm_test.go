package maint

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/tests/conformance/target"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
)

// With a small quota writes fail with NOSPACE and an alarm is raised; reads, deletes and compaction
// work, and after freeing space and disarming writes do too.
func TestNoSpaceAndRecovery(t *testing.T) {
	m, a := one(t, "--quota-backend-bytes", "3000000", "--backend-batch-interval", "10ms")
	big := make([]byte, 100000)
	var err error
	puts := 0
	target.Until(t, 20*time.Second, "a put is refused", func() bool { // the quota counts what is in the data file
		if puts++; puts > 60 { // twice the quota must be enough
			big = nil
		}
		err = put(a, "big", big)
		return err != nil
	})
	target.WantStatus(t, "put over the quota", err, codes.ResourceExhausted, noSpace)
	al, err := a.Alarm(ctx(t), &pb.AlarmRequest{})
	if err != nil || len(al.Alarms) != 1 || al.Alarms[0].Alarm != pb.AlarmType_NOSPACE || al.Alarms[0].MemberID != st(t, a).Header.MemberId {
		t.Fatalf("alarms: %v %v", al, err)
	}
	if s := st(t, a); len(s.Errors) != 1 || !strings.Contains(s.Errors[0], "NOSPACE") {
		t.Errorf("status errors %q", s.Errors)
	}
	target.WantStatus(t, "small put", put(a, "k", nil), codes.ResourceExhausted, noSpace)
	_, err = a.LeaseGrant(ctx(t), &pb.LeaseGrantRequest{TTL: 10})
	target.WantStatus(t, "grant", err, codes.ResourceExhausted, noSpace)
	_, err = a.Txn(ctx(t), target.Then(target.OpPut("k", "v")))
	target.WantStatus(t, "txn with a put", err, codes.ResourceExhausted, noSpace)
	r, err := a.Range(ctx(t), &pb.RangeRequest{Key: []byte("big"), CountOnly: true})
	if err != nil || r.Count != 1 {
		t.Errorf("read: %v %v", r, err)
	}
	if _, err = a.Txn(ctx(t), target.Then(target.OpGet("big", ""))); err != nil {
		t.Errorf("read-only txn: %v", err)
	}
	if _, err = a.Txn(ctx(t), target.Then(target.OpDel("nothing", ""))); err != nil {
		t.Errorf("txn that only deletes: %v", err)
	}
	d, err := a.DeleteRange(ctx(t), &pb.DeleteRangeRequest{Key: []byte("big")})
	if err != nil || d.Deleted != 1 {
		t.Errorf("delete: %v %v", d, err)
	}
	_, err = a.Compact(ctx(t), &pb.CompactionRequest{Revision: d.Header.Revision, Physical: true})
	target.Must(t, err)
	_, err = a.Defragment(ctx(t), &pb.DefragmentRequest{})
	target.Must(t, err)
	al, err = a.Alarm(ctx(t), &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, MemberID: st(t, a).Header.MemberId, Alarm: pb.AlarmType_NOSPACE})
	// coordd clears the alarm by itself, and may have done so already. TestAlarms checks this answer for both.
	if err != nil || target.IsEtcd() && len(al.Alarms) != 1 {
		t.Errorf("disarm: %v %v", al, err)
	}
	if al, err = a.Alarm(ctx(t), &pb.AlarmRequest{}); err != nil || len(al.Alarms) != 0 {
		t.Errorf("alarms after the disarm: %v %v", al, err)
	}
	target.Must(t, put(a, "k", []byte("again")))
	if r := m.Do("GET", "/health", ""); r.Code != 200 {
		t.Errorf("health: %+v", r)
	}
}

// Alarms are a set of (member, type) that is set, listed and cleared exactly, and survives a
// restart.
func TestAlarms(t *testing.T) {
	m, a := one(t)
	call := func(action pb.AlarmRequest_AlarmAction, member uint64, kind pb.AlarmType) []string {
		t.Helper()
		r, err := a.Alarm(ctx(t), &pb.AlarmRequest{Action: action, MemberID: member, Alarm: kind})
		target.Must(t, err)
		var l []string
		for _, x := range r.Alarms {
			l = append(l, fmt.Sprintf("%d %v", x.MemberID, x.Alarm))
		}
		slices.Sort(l)
		return l
	}
	want := func(what string, got []string, want ...string) {
		t.Helper()
		if !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", what, got, want)
		}
	}
	const get, on, off = pb.AlarmRequest_GET, pb.AlarmRequest_ACTIVATE, pb.AlarmRequest_DEACTIVATE
	want("none", call(get, 0, 0))
	call(on, 7, pb.AlarmType_NONE) // without a type, nothing happens
	want("type none", call(get, 0, 0))
	want("set", call(on, 7, pb.AlarmType_NOSPACE), "7 NOSPACE")
	call(on, 7, pb.AlarmType_NOSPACE)
	call(on, 8, pb.AlarmType_CORRUPT)
	want("all", call(get, 0, 0), "7 NOSPACE", "8 CORRUPT")
	want("of one type", call(get, 0, pb.AlarmType_CORRUPT), "8 CORRUPT")
	want("clear a pair that is not set", call(off, 8, pb.AlarmType_NOSPACE))
	m.Reboot()
	a = m.API()
	want("after restart", call(get, 0, 0), "7 NOSPACE", "8 CORRUPT")
	target.WantStatus(t, "put", put(a, "k", nil), codes.DataLoss, corrupt)
	want("clear", call(off, 8, pb.AlarmType_CORRUPT), "8 CORRUPT")
	target.WantStatus(t, "put", put(a, "k", nil), codes.ResourceExhausted, noSpace)
	want("clear", call(off, 7, pb.AlarmType_NOSPACE), "7 NOSPACE")
	target.Must(t, put(a, "k", nil))
}

// Under a corruption alarm everything that goes through consensus is refused, and plain reads are
// served.
func TestCorruptAlarm(t *testing.T) {
	_, a := one(t)
	target.Must(t, put(a, "k", []byte("v")))
	id := st(t, a).Header.MemberId
	g, err := a.LeaseGrant(ctx(t), &pb.LeaseGrantRequest{TTL: 600})
	target.Must(t, err)
	_, err = a.Alarm(ctx(t), &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: id, Alarm: pb.AlarmType_CORRUPT})
	target.Must(t, err)
	_, txn := a.Txn(ctx(t), target.Then(target.OpPut("k", "2")))
	_, del := a.DeleteRange(ctx(t), &pb.DeleteRangeRequest{Key: []byte("k")})
	_, cmp := a.Compact(ctx(t), &pb.CompactionRequest{Revision: 2})
	_, grant := a.LeaseGrant(ctx(t), &pb.LeaseGrantRequest{TTL: 10})
	_, revoke := a.LeaseRevoke(ctx(t), &pb.LeaseRevokeRequest{ID: g.ID})
	for what, err := range map[string]error{"put": put(a, "k", nil), "txn": txn, "delete": del, "compact": cmp, "grant": grant, "revoke": revoke} {
		target.WantStatus(t, what, err, codes.DataLoss, corrupt)
	}
	r, err := a.Range(ctx(t), &pb.RangeRequest{Key: []byte("k")})
	if err != nil || len(r.Kvs) != 1 || string(r.Kvs[0].Value) != "v" {
		t.Errorf("read: %v %v", r, err)
	}
}
