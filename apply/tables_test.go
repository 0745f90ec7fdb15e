package apply_test

// The tests in this file name the places that a new table or request has left out.

import (
	"fmt"
	"hash/crc32"
	"reflect"
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/coordd/coordd/api/fieldnum"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc/backend"
)

// requestsForAllTables returns requests that leave rows in each bucket. Those for a new table go at the end.
func requestsForAllTables() []*requestpb.InternalRaftRequest {
	return append(releasedRequests(),
		raise(member.MaxLevel, testOrigin),
	)
}

// releasedRequests returns requests that use each table of release 0.7.0. They must not change.
func releasedRequests() []*requestpb.InternalRaftRequest {
	return []*requestpb.InternalRaftRequest{
		raise(member.OwnerLevel, testOrigin),
		{AuthUserAdd: &rpcpb.AuthUserAddRequest{Name: "a"}},
		{AuthRoleAdd: &rpcpb.AuthRoleAddRequest{Name: "a"}},
		isolate("a", 10),
		beginGeneration("0123456789abcdef"),
		setQuota("k", 10, 10_000),
		namedGrant(1, "name"),
		put("k1", "v", 1),
		putTTL("k2", 60),
		withID(put("x", "v", 0), 0, 1, 0),
		withKey(put("x", "w", 0), "key", "a"),
		{Compaction: &rpcpb.CompactionRequest{Revision: 3}},
		alarmReq(rpcpb.AlarmRequest_ACTIVATE, 1, 9), // an alarm of an unknown type refuses nothing
	}
}

// newFounder returns the first member of a cluster.
func newFounder(t *testing.T) *replica {
	r := newReplica(t)
	must.OK(t, r.m.Found(1, 1, []member.Member{{ID: 1}}, false))
	r.m.Members.KeepRemoved([]member.ID{2})
	return r
}

// applyInWindow applies a request with a time, and returns the checksums of the window that it ends after the request.
func applyInWindow(t *testing.T, m *apply.Machine, req *requestpb.InternalRaftRequest) backend.Window {
	t.Helper()
	index := m.Position().Index + 1
	e := entryOf(t, index, 1, req)
	tag := protowire.AppendTag(nil, fieldnum.InternalRaftRequestUnixMs, protowire.VarintType)
	e.Data = slices.Concat(protowire.AppendVarint(tag, 1000*index), e.Data)
	if _, res := m.Apply(e, always); res.Err != nil {
		t.Fatalf("%v: %v", req, res.Err)
	}
	end := &requestpb.InternalRaftRequest{WindowEnd: &requestpb.WindowEndRequest{}}
	_, res := m.Apply(entryOf(t, index+1, 1, end), nil)
	m.Publish()
	return *res.Window
}

func machineAfter(t *testing.T, requests []*requestpb.InternalRaftRequest) *apply.Machine {
	m := newFounder(t).m
	for _, req := range requests {
		applyInWindow(t, m, req)
	}
	return m
}

// bucketsFrom returns the buckets from first on. Those from BucketOutcomes on are unknown to etcd.
func bucketsFrom(first backend.Bucket) (all []backend.Bucket) {
	for b := first; b.String() != backend.Bucket(255).String(); b++ {
		all = append(all, b)
	}
	return all
}

// storedRows commits, and returns the contents of some buckets.
func storedRows(t *testing.T, m *apply.Machine, buckets ...backend.Bucket) (rows string) {
	must.OK(t, m.Commit(true))
	for _, b := range buckets {
		must.OK(t, m.Backend.ForEach(b, func(k, v []byte) error {
			rows += fmt.Sprintf("%s %q %q\n", b, k, v)
			return nil
		}))
	}
	return rows
}

// TestEachTable stops at the first missing step, because the later checks depend on it.
func TestEachTable(t *testing.T) {
	_ = t.Run("is listed", eachTableIsListed) &&
		t.Run("has its requests executed", eachRequestIsExecuted) &&
		t.Run("is stored", eachTableIsStored) &&
		t.Run("waits for its format level", eachTableWaitsForItsLevel) &&
		t.Run("is compared", eachTableIsCompared) &&
		t.Run("ignores the times of commits", checksumsIgnoreCommits) &&
		t.Run("is removed for other programs", ownTablesAreRemoved)
}

func eachTableIsListed(t *testing.T) {
	m := reflect.ValueOf(newReplica(t).m).Elem()
	for i := range m.NumField() {
		if f := m.Field(i); f.Kind() == reflect.Pointer && f.IsNil() {
			t.Errorf("Machine.%s is not opened: add its table to listTables in apply/tables.go", m.Type().Field(i).Name)
		}
	}
}

func eachRequestIsExecuted(t *testing.T) {
	r := newReplica(t)
	malformed := r.append(1, &requestpb.InternalRaftRequest{ID: 1}).Err
	fields := new(requestpb.InternalRaftRequest).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		if f.Message() == nil || f.Number() == fieldnum.InternalRaftRequestHeader {
			continue
		}
		req := new(requestpb.InternalRaftRequest)
		req.ProtoReflect().Mutable(f)
		if sameError(newReplica(t).append(1, req).Err, malformed) {
			t.Errorf("the request %s is not executed: add a case in apply/executor.go", f.Name())
		}
	}
}

func eachTableIsStored(t *testing.T) {
	m := machineAfter(t, requestsForAllTables())
	for _, b := range bucketsFrom(backend.BucketKey) {
		if storedRows(t, m, b) == "" {
			t.Errorf("bucket %s stays empty: add a request to requestsForAllTables, or flush to its table in apply/tables.go", b)
		}
	}
}

func eachTableWaitsForItsLevel(t *testing.T) {
	firstUnknown := map[member.Level]backend.Bucket{
		member.FailoverLevel: backend.BucketTimes,
		member.OwnerLevel:    backend.BucketQuotas + 1,
	}
	for level, first := range firstUnknown {
		r := newReplica(t)
		r.do(raise(level, testOrigin))
		for _, req := range requestsForAllTables() {
			if req.ClusterVersionSet == nil {
				r.append(1, req)
			}
		}
		for _, b := range bucketsFrom(first) {
			if storedRows(t, r.m, b) != "" {
				t.Errorf("bucket %s is written at format level %d, whose releases lack it: "+
					"give it a level in member/formatlevel.go, and check that in the executor", b, level)
			}
		}
	}
}

// eachTableIsCompared checks that a table has a checksum of its own if that of a window omits its bucket.
func eachTableIsCompared(t *testing.T) {
	probe := newReplica(t).m.Backend
	for _, b := range bucketsFrom(backend.BucketMeta) {
		probe.Put(b, []byte("k"), []byte("v"))
		if probe.EndWindow(1).Sum != 0 {
			continue
		}
		m := newFounder(t).m
		var lastRows string
		var lastSum uint32
		for _, req := range requestsForAllTables() {
			sum := applyInWindow(t, m, req).Outcomes
			rows := storedRows(t, m, b)
			if rows != lastRows && sum == lastSum {
				t.Errorf("members do not compare bucket %s: add sum to its table in apply/tables.go", b)
			}
			lastRows = rows
			lastSum = sum
		}
	}
}

func checksumsIgnoreCommits(t *testing.T) {
	lazy := newFounder(t)
	eager := newFounder(t)
	for _, req := range requestsForAllTables() {
		want := applyInWindow(t, lazy.m, req)
		got := applyInWindow(t, eager.m, req)
		if got.Sum != want.Sum || got.Outcomes != want.Outcomes {
			t.Fatalf("%v has other checksums after a restart: open must read all that its table stores", req)
		}
		must.OK(t, eager.m.Commit(true))
		if eager.m.Backend.EndWindow(eager.m.Position().Index).Sum != 0 {
			t.Fatalf("the commit after %v changes the checksum: omit the bucket in mvcc/backend/window.go", req)
		}
		eager.close()
		eager.open()
	}
}

func ownTablesAreRemoved(t *testing.T) {
	lowered := machineAfter(t, requestsForAllTables())
	lowered.LowerLevel(member.FirstLevel)
	must.OK(t, lowered.Found(100, 1, []member.Member{{ID: 1}}, false))
	adopted := machineAfter(t, requestsForAllTables())
	adopted.AdoptFromEtcd()
	for _, b := range bucketsFrom(backend.BucketOutcomes) {
		if storedRows(t, lowered, b) != "" {
			t.Errorf("bucket %s has rows at format level 1: add downgrade to its table in apply/tables.go", b)
		}
		// The outcome of an earlier write stays true, whatever etcd has done since.
		if b != backend.BucketOutcomes && storedRows(t, adopted, b) != "" {
			t.Errorf("bucket %s keeps rows that etcd has not maintained: add fromEtcd to its table in apply/tables.go", b)
		}
	}
}

// TestChecksumsOfTheRelease has the values that release 0.7.0 computes. Members that differ from it raise an alarm.
func TestChecksumsOfTheRelease(t *testing.T) {
	m := newFounder(t).m
	windows := crc32.NewIEEE()
	for _, req := range releasedRequests() {
		w := applyInWindow(t, m, req)
		fmt.Fprintln(windows, w.Sum, w.Outcomes)
	}
	if got := windows.Sum32(); got != 0xaa851514 {
		t.Errorf("the checksums of windows have changed (%#x); the sum of a new table must be 0 while it is empty", got)
	}
	for _, c := range []struct {
		name     string
		setClock func(*apply.Machine, apply.Clock) error
		clock    apply.Clock
		want     uint32
	}{
		{"same clock", (*apply.Machine).SetClock, "", 0x27de9be2},
		{"level 1", (*apply.Machine).SetClock, apply.LongClock, 0xf1e884b9},
		{"level 2", (*apply.Machine).SetClock, apply.ShortClock, 0x5b63f6f8},
		{"same level", (*apply.Machine).SetClockKeepingLevel, apply.LongClock, 0x3d3e1907},
	} {
		m := machineAfter(t, append(releasedRequests(), alarmReq(rpcpb.AlarmRequest_ACTIVATE, 1, rpcpb.AlarmType_NOSPACE)))
		must.OK(t, c.setClock(m, c.clock))
		must.OK(t, m.Found(100, 1, []member.Member{{ID: 3}}, true))
		must.OK(t, m.Close())
		m = openReplica(t, m.Backend.Path()).m
		t.Cleanup(func() { _ = m.Close() })
		restored := storedRows(t, m, bucketsFrom(backend.BucketLease)...)
		first := applyInWindow(t, m, setVersion("3.7.0", 8))
		if got := crc32.ChecksumIEEE(fmt.Appendln(nil, restored, first.Sum, first.Outcomes)); got != c.want {
			t.Errorf("%s: the restored tables or their first window have changed (%#x)", c.name, got)
		}
	}
}
