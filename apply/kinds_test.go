package apply

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/internal/test/must"
)

const anyTrait = ^Trait(0)

// withField returns an entry with an empty message in one field, and its request.
func withField(t *testing.T, field protowire.Number) (*raftpb.Entry, *requestpb.InternalRaftRequest) {
	data := protowire.AppendBytes(protowire.AppendTag(nil, field, protowire.BytesType), nil)
	r := new(requestpb.InternalRaftRequest)
	must.OK(t, r.UnmarshalVT(data))
	return &raftpb.Entry{Data: data}, r
}

func TestEachFieldHasOneRow(t *testing.T) {
	rows := map[protowire.Number]int{}
	for _, k := range kinds {
		rows[k.field]++
	}
	fields := new(requestpb.InternalRaftRequest).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		if n := rows[f.Number()]; n != 1 {
			t.Errorf("the field %s needs one row in apply/kinds_table.go, and has %d", f.Name(), n)
		}
		delete(rows, f.Number())
	}
	for field := range rows {
		t.Errorf("there is a row for %d, which is no field of InternalRaftRequest", field)
	}
}

// TestReleasedKindsKeepTheirTraits has the decisions of release 0.7.0, whose members run beside those of this one.
func TestReleasedKindsKeepTheirTraits(t *testing.T) {
	type fields = []protowire.Number
	users := fields{1000, 1011, 1013, 1100, 1101, 1102, 1103, 1104, 1105, 1106, 1107, 1200, 1201, 1202, 1203, 1204}
	traits := []struct {
		name   string
		trait  Trait
		fields fields
	}{
		{"NeedsKeys", NeedsKeys, fields{3, 4, 5, 6, 7, 8, 9, 11, 1300, 20000, 20004, 20005, 20006, 20010}},
		{"Dated", Dated, append(fields{4, 5, 6, 7, 8, 9, 20004, 20005, 20010, 20020, 20021, 20022}, users...)},
		{"StartsBatch", StartsBatch, append(fields{7, 1300}, users...)},
		{"RefusedIfCorrupt", RefusedIfCorrupt, fields{3, 4, 5, 6, 7, 8, 9, 20010}},
		{"RefusedIfNoSpace", RefusedIfNoSpace, fields{4, 8}},
		{"AllowedIfDiverged", AllowedIfDiverged, fields{10, 1300, 1301, 20000, 20001}},
		{"Timed", Timed, fields{9, 11, 20010}},
		{"Auth", ChangesAuth, append(fields{1012, 20020, 20021, 20022}, users...)},
	}
	released := fields{100, 1302, 9900, 20002} // these have no traits
	for _, c := range traits {
		released = append(released, c.fields...)
	}
	slices.Sort(released)
	for _, field := range slices.Compact(released) {
		e, r := withField(t, field)
		for _, c := range traits {
			if want := slices.Contains(c.fields, field); HasTrait(r, c.trait) != want || EntryHasTrait(e, c.trait) != want {
				t.Errorf("field %d: %s must be %t", field, c.name, want)
			}
		}
	}
}

func TestReleasedKindsKeepTheirLabels(t *testing.T) {
	for field, want := range map[protowire.Number]string{
		3:     "Other",
		4:     "Put",
		5:     "DeleteRange",
		6:     "Txn",
		7:     "Compaction",
		8:     "LeaseGrant",
		9:     "LeaseRevoke",
		10:    "Alarm",
		11:    "LeaseCheckpoint",
		1300:  "ClusterVersionSet",
		1301:  "ClusterMemberAttrSet",
		1302:  "DowngradeInfoSet",
		20010: "LeaseRevoke",
	} {
		if _, r := withField(t, field); KindLabel(r) != want || !slices.Contains(KindLabels(), want) {
			t.Errorf("field %d has the label %s of %v, want %s", field, KindLabel(r), KindLabels(), want)
		}
	}
}

func TestWithoutAKnownKind(t *testing.T) {
	unknownEntry, unknown := withField(t, 99999)
	for _, r := range []*requestpb.InternalRaftRequest{nil, {}, {ID: 1, UnixMs: 1}, unknown} {
		if HasTrait(r, anyTrait) || KindLabel(r) != other {
			t.Errorf("the request %v has a trait, or a label of its own", r)
		}
	}
	put, _ := withField(t, 4)
	confChange := &raftpb.Entry{Type: raftpb.EntryConfChange.Enum(), Data: put.Data}
	for _, e := range []*raftpb.Entry{nil, {}, {Data: put.Data[:1]}, confChange, unknownEntry} {
		if EntryHasTrait(e, anyTrait) {
			t.Errorf("the entry %v has a trait", e)
		}
	}
	if e, _ := withField(t, 1199); !EntryHasTrait(e, StartsBatch) {
		t.Error("an unknown request about users starts no batch")
	}
}

func TestClassifyingDoesNotAllocate(t *testing.T) {
	r := &requestpb.InternalRaftRequest{Header: &requestpb.RequestHeader{ID: 1}, Put: &rpcpb.PutRequest{}}
	e := &raftpb.Entry{Data: must.Get(r.MarshalVT())(t)}
	allocations := testing.AllocsPerRun(100, func() {
		HasTrait(r, AllowedIfDiverged)
		EntryHasTrait(e, StartsBatch)
		KindLabel(r)
	})
	if allocations != 0 {
		t.Errorf("%v allocations", allocations)
	}
}
