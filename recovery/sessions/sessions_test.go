package sessions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/memberpb"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/lease"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/verify"
	"github.com/coordd/coordd/protocol/period"
)

var now = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)

const month = 30 * 24 * 3600

// data is a data file, which is open except during end.
type data struct {
	*apply.Machine
	t    testing.TB
	path string
}

func newData(t testing.TB, level member.Level) *data {
	d := &data{t: t, path: filepath.Join(t.TempDir(), "db")}
	d.open()
	t.Cleanup(func() { _ = d.Close() })
	d.Members.SetLevel(level)
	return d
}

// open also verifies that the keys agree with the leases and the quotas.
func (d *data) open() {
	var err error
	d.Machine, err = apply.Open(d.path, apply.Options{Backend: backend.Options{NoSync: true}, Verify: verify.All})
	must.OK(d.t, err)
}

func (d *data) close() {
	must.OK(d.t, d.Commit(true))
	must.OK(d.t, d.Close())
}

func (d *data) apply(r *requestpb.InternalRaftRequest) {
	d.t.Helper()
	encoded, err := r.MarshalVT()
	must.OK(d.t, err)
	_, result := d.Apply(&raftpb.Entry{Index: new(d.Position().Index + 1), Term: new(uint64(2)), Data: encoded}, nil)
	must.OK(d.t, result.Err)
	d.Publish()
}

func (d *data) grant(id, ttl int64) {
	d.apply(&requestpb.InternalRaftRequest{LeaseGrant: &rpcpb.LeaseGrantRequest{ID: id, TTL: ttl, Name: fmt.Sprint("name ", id)}})
}

func (d *data) put(key, value string, id int64) {
	d.apply(&requestpb.InternalRaftRequest{Put: &rpcpb.PutRequest{Key: []byte(key), Value: []byte(value), Lease: id}})
}

func (d *data) putWithTTL(key, value string) {
	d.apply(&requestpb.InternalRaftRequest{Put: &rpcpb.PutRequest{Key: []byte(key), Value: []byte(value), TtlSeconds: 30}})
}

func (d *data) end(o Options) Report {
	d.close()
	r, err := End(d.t.Context(), d.path, o)
	must.OK(d.t, err)
	d.open()
	return r
}

// start raises the revision as the first start of a restored cluster does, and returns the result.
func (d *data) start(r Report, at time.Time) int64 {
	must.OK(d.t, d.Found(1, 1, []member.Member{{ID: 1}}, !r.Final))
	first := FirstRevision(d.Backend, d.Members.Level(), d.KV.Revision(), at)
	d.apply(&requestpb.InternalRaftRequest{ClusterVersionSet: &memberpb.ClusterVersionSetRequest{Ver: "3.6.0", Revision: first}})
	return d.KV.Revision()
}

// keys returns all keys in the order of their creation.
func (d *data) keys() (all []*kvpb.KeyValue) {
	_, err := d.KV.Range([]byte{0}, []byte{0}, mvcc.RangeOptions{}, func(row []byte) error {
		all = append(all, new(kvpb.KeyValue))
		return all[len(all)-1].UnmarshalVT(row)
	})
	must.OK(d.t, err)
	slices.SortStableFunc(all, func(a, b *kvpb.KeyValue) int { return cmp.Compare(a.CreateRevision, b.CreateRevision) })
	return all
}

func (d *data) leaseNamed(name string) (ids []int64) {
	for _, l := range d.Leases.List() {
		if d.Leases.Details(l.ID).Name == name {
			ids = append(ids, int64(l.ID))
		}
	}
	return ids
}

// Random leases and keys change as a plain model says, and equally in two copies of the file.
func TestAgainstModel(t *testing.T) {
	first := testenv.SeedOr(t, 0)
	for seed := first; seed != first+20; seed++ {
		rng := rand.New(rand.NewPCG(seed, 0))
		d := newData(t, member.MaxLevel)
		d.apply(&requestpb.InternalRaftRequest{QuotaSet: &coorddpb.SetQuotaRequest{Prefix: []byte("lock"), MaxKeys: 1000}})
		ttls := map[int64]int64{}
		for _, id := range []int64{1, 0x1f, -0x2e, 0x694d7e4c1f3a0b05, 77, 78} {
			ttls[id] = []int64{5, 600, 601, month}[rng.IntN(4)]
			d.grant(id, ttls[id])
		}
		ids := slices.Sorted(maps.Keys(ttls))
		// forms has the new name of each key that has the id of its lease.
		forms := map[string]string{}
		for n := range 30 {
			id := ids[rng.IntN(len(ids))]
			lock := fmt.Sprint("lock", rng.IntN(3))
			switch key := fmt.Sprint("key", rng.IntN(12), "x"); rng.IntN(8) {
			case 0:
				d.put(key, fmt.Sprint(n), 0)
			case 1:
				d.putWithTTL(key, fmt.Sprint(n))
			case 2:
				d.put(key, "", id)
			case 3:
				d.put(key, fmt.Sprint(n), id)
			case 4:
				forms[fmt.Sprintf("%s/%x", lock, id)] = lock + "/%x"
				d.put(fmt.Sprintf("%s/%x", lock, id), fmt.Sprint(n), id)
			case 5:
				forms[fmt.Sprintf("%s/%016x", lock, ids[1])] = lock + "/%x"
				d.put(fmt.Sprintf("%s/%016x", lock, ids[1]), "", ids[1])
			case 6:
				forms[fmt.Sprintf("g.group/instances/lease-%x", id)] = "g.group/instances/lease-%x"
				d.put(fmt.Sprintf("g.group/instances/lease-%x", id), "{}", id)
			case 7:
				d.Leases.Checkpoint(lease.ID(id), 1)
			}
		}
		// Two spellings of one owner key would get the same name. No program writes both.
		for n := range 3 {
			d.apply(&requestpb.InternalRaftRequest{DeleteRange: &rpcpb.DeleteRangeRequest{Key: fmt.Appendf(nil, "lock%d/%x", n, ids[1])}})
		}
		before := d.keys()
		d.close()
		file, err := os.ReadFile(d.path)
		must.OK(t, err)
		other := &data{t: t, path: d.path + ".copy"}
		must.OK(t, os.WriteFile(other.path, file, 0o600))
		d.open()
		other.open()
		report := d.end(Options{Now: now})
		if r := other.end(Options{Now: now}); !reflect.DeepEqual(r, report) || fmt.Sprint(other.keys()) != fmt.Sprint(d.keys()) {
			t.Fatalf("seed %d: two copies differ", seed)
		}
		other.close()

		var stay, moved []string
		sessions, hasData := map[int64]bool{}, map[int64]bool{}
		for id, ttl := range ttls {
			sessions[id] = ttl <= 600
		}
		for _, kv := range before {
			ttl, granted := ttls[kv.Lease]
			if !granted || ttl > 600 && !strings.HasPrefix(string(kv.Key), "lock") {
				hasData[kv.Lease] = true
				stay = append(stay, kv.String())
				continue
			}
			sessions[kv.Lease] = true
			name := fmt.Sprint("name ", kv.Lease)
			standIns := slices.DeleteFunc(d.leaseNamed(name), func(id int64) bool { return id == kv.Lease })
			if len(standIns) != 1 {
				t.Fatalf("seed %d: lease %x has the stand-ins %x", seed, kv.Lease, standIns)
			}
			if l, _ := d.Leases.Get(lease.ID(standIns[0])); l.Left() != ttl || l.TTL != ttl {
				t.Errorf("seed %d: the stand-in of a lease with the TTL %d is %+v", seed, ttl, l)
			}
			key := string(kv.Key)
			if forms[key] != "" {
				key = fmt.Sprintf(forms[key], standIns[0])
			}
			moved = append(moved, fmt.Sprintln(key, kv.Value, standIns[0]))
		}
		var gotStay, gotMoved []string
		for _, kv := range d.keys() {
			if kv.CreateRevision > apply.ShortClock.At(now) && kv.Version == 1 {
				gotMoved = append(gotMoved, fmt.Sprintln(string(kv.Key), kv.Value, kv.Lease))
			} else {
				gotStay = append(gotStay, kv.String())
			}
		}
		if !slices.Equal(gotStay, stay) || !slices.Equal(gotMoved, moved) {
			t.Fatalf("seed %d:\nunchanged %q\nwant      %q\nmoved %q\nwant  %q", seed, gotStay, stay, gotMoved, moved)
		}
		ended := 0
		for _, id := range ids {
			if sessions[id] {
				ended++
			}
			if _, exists := d.Leases.Get(lease.ID(id)); exists != (!sessions[id] || hasData[id]) {
				t.Errorf("seed %d: lease %x with the TTL %d exists: %t", seed, id, ttls[id], exists)
			}
		}
		if report.Ended != ended {
			t.Errorf("seed %d: %d sessions were reported, want %d", seed, report.Ended, ended)
		}
	}
}

// An owner key and its guard still name each other, and still share their place in the queue.
func TestGuard(t *testing.T) {
	d := newData(t, member.MaxLevel)
	d.grant(0xa, 10)
	d.grant(0xb, 70)
	put := func(key, words string, id int64) *rpcpb.RequestOp {
		r := &rpcpb.PutRequest{Key: []byte(key), Value: []byte(lockpb.ModeMark + words), Lease: id}
		return &rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestPut{RequestPut: r}}
	}
	d.apply(&requestpb.InternalRaftRequest{Txn: &rpcpb.TxnRequest{Success: []*rpcpb.RequestOp{
		put("l/a", " limit=10 guard=b", 0xa),
		put("l/b", " limit=10 guards=a", 0xb),
	}}})
	d.end(Options{Now: now})
	owner, guard := d.leaseNamed("name 10")[0], d.leaseNamed("name 11")[0]
	want := map[string]string{
		fmt.Sprintf("l/%x", owner): fmt.Sprintf("%s limit=10 guard=%x", lockpb.ModeMark, guard),
		fmt.Sprintf("l/%x", guard): fmt.Sprintf("%s limit=10 guards=%x", lockpb.ModeMark, owner),
	}
	keys, got := d.keys(), map[string]string{}
	for _, kv := range keys {
		got[string(kv.Key)] = string(kv.Value)
	}
	if !maps.Equal(got, want) || keys[0].CreateRevision != keys[1].CreateRevision {
		t.Errorf("the keys are %v, want %q at one revision", keys, want)
	}
}

// A waiter with the lease of a put with a TTL stays behind the holder, and the key of that put stays as it is.
func TestLockWithLeaseOfPut(t *testing.T) {
	d := newData(t, member.MaxLevel)
	d.putWithTTL("cached", "text")
	cached := d.keys()[0]
	d.grant(0xa, 10)
	d.put("l/a", "holder", 0xa)
	d.put(fmt.Sprintf("l/%x", cached.Lease), "waiter", cached.Lease)
	d.end(Options{Now: now})
	keys := d.keys()
	if len(keys) != 3 || keys[0].String() != cached.String() || string(keys[1].Value) != "holder" || keys[2].Lease == cached.Lease {
		t.Errorf("the keys are %v", keys)
	}
}

// The start has the digits that the end of the sessions has chosen, and is not ahead of the clock without need.
func TestRevisionAtStart(t *testing.T) {
	short, long, later := apply.ShortClock.At(now), apply.LongClock.At(now), now.Add(time.Hour)
	for name, test := range map[string]struct {
		level    member.Level
		clock    apply.Clock
		revision int64
		start    time.Time
		want     int64
	}{
		"later":                   {member.MaxLevel, "", 0, later, apply.ShortClock.At(later)},
		"at once":                 {member.MaxLevel, "", 0, now, short + 2},
		"clock went back":         {member.MaxLevel, "", 0, now.Add(-time.Hour), short + 2},
		"back before the data":    {member.MaxLevel, "", short - 100, now.Add(-time.Hour), short + 2},
		"back before the clock":   {member.MaxLevel, "", 0, now.AddDate(-20, 0, 0), short + 2},
		"16 digits":               {member.MaxLevel, apply.LongClock, 0, later, apply.LongClock.At(later)},
		"16 digits, back":         {member.MaxLevel, apply.LongClock, 0, now.Add(-time.Hour), long + 2},
		"ahead of the clock":      {member.MaxLevel, "", short + 100, now, long + 2},
		"data of etcd":            {member.FirstLevel, "", 0, later, long + 1},
		"data of etcd, 14 digits": {member.FirstLevel, apply.ShortClock, 0, now, short + 2},
	} {
		t.Run(name, func(t *testing.T) {
			d := newData(t, test.level)
			d.grant(1, 10)
			d.put("l/1", "", 1)
			if test.revision != 0 {
				must.OK(t, d.KV.Raise(test.revision))
				d.Publish()
			}
			if got := d.start(d.end(Options{Now: now, Clock: test.clock}), test.start); got != test.want {
				t.Errorf("the cluster begins at revision %d, want %d", got, test.want)
			}
			if revision := d.KV.Revision(); Found(d.Backend, revision) != revision {
				t.Error("the record still has a meaning after the start")
			}
		})
	}
}

// Without a time, the stand-ins skip the first lost writes, and the start continues by the clock as if they had not.
func TestRevisionsWithoutTime(t *testing.T) {
	short, long := apply.ShortClock.At(now), apply.LongClock.At(now)
	for name, test := range map[string]struct {
		level          member.Level
		revision, want int64
	}{
		"never restored":        {member.MaxLevel, 10, short},
		"restored before":       {member.MaxLevel, short - 1<<20, short},
		"restored a second ago": {member.MaxLevel, short - 1<<16, short},
		"16 digits":             {member.MaxLevel, long - 1<<20, long},
		"first level":           {member.FirstLevel, 10, long},
	} {
		t.Run(name, func(t *testing.T) {
			d := newData(t, test.level)
			d.grant(1, 10)
			d.put("lock", "holder", 1)
			must.OK(t, d.KV.Raise(test.revision))
			d.Publish()
			r := d.end(Options{})
			if kv := d.keys()[0]; kv.Lease == 1 || kv.CreateRevision <= max(test.revision+1000, 1e12) {
				t.Errorf("the stand-in has the key %v", kv)
			}
			if got := d.start(r, now); got != test.want {
				t.Errorf("the cluster begins at revision %d, want %d", got, test.want)
			}
		})
	}
}

// The start of the member warns of a wrong clock by the time of the last write.
func TestTimesStayUntilStart(t *testing.T) {
	d := newData(t, member.MaxLevel)
	d.grant(1, 10)
	d.Times.Mark(d.KV.Revision()+1, now.UnixMilli())
	d.put("l/1", "", 1)
	r := d.end(Options{Now: now})
	if last := d.Times.Last(); !last.Equal(now) {
		t.Errorf("the last time is %v, want %v", last, now)
	}
	if d.start(r, now); !d.Times.Last().IsZero() {
		t.Errorf("the time %v dates the raised revision", d.Times.Last())
	}
}

func TestDataWithoutSessionsStay(t *testing.T) {
	d := newData(t, member.MaxLevel)
	d.grant(1, month)
	d.put("event", "text", 1)
	d.put("job"+period.RestSuffix, "", 1)
	d.putWithTTL("cached", "text")
	revision := d.KV.Revision()
	if r := d.end(Options{Now: now}); !reflect.DeepEqual(r, Report{}) || d.KV.Revision() != revision {
		t.Errorf("the report is %+v, and the revision %d, want %d", r, d.KV.Revision(), revision)
	}
}

// The report names long locks and kept claims, up to its limit, and a preview names the same.
func TestReport(t *testing.T) {
	d := newData(t, member.MaxLevel)
	d.grant(1, month)
	d.put("a/1", "", 1)
	d.put("b/1", "", 1)
	d.put("data", "text", 1)
	d.put("q/claims/7", "", 1)
	for n := range maxNamed + 2 {
		d.putWithTTL(fmt.Sprint("flag", n), "")
	}
	d.close()
	preview, err := Preview(t.Context(), d.path)
	must.OK(t, err)
	d.open()
	r := d.end(Options{Now: now})
	standIn := slices.Max(d.leaseNamed("name 1"))
	want := []Claimant{{lease.ID(standIn), month, fmt.Appendf(nil, "a/%x", standIn), 2}}
	if !reflect.DeepEqual(r.LongLocks.Leases, want) || r.Ended != 1 {
		t.Errorf("the report has %d sessions and the locks %v, want %v", r.Ended, r.LongLocks, want)
	}
	if kept := r.Kept; !reflect.DeepEqual(kept.Leases[0], Claimant{1, month, []byte("q/claims/7"), 1}) || len(kept.Leases) != maxNamed || kept.More != 3 {
		t.Errorf("the report has %d and %d kept leases, beginning with %v", len(kept.Leases), kept.More, kept.Leases[0])
	}
	r.LongLocks.Leases = []Claimant{{0, month, []byte("a/1"), 2}}
	if !reflect.DeepEqual(preview, r) {
		t.Errorf("the preview is %+v, want %+v", preview, r)
	}
}

func TestInFile(t *testing.T) {
	for _, test := range []struct {
		ttl  int64
		key  string
		want bool
	}{{600, "data", true}, {601, "data", false}, {601, "lock/1", true}} {
		d := newData(t, member.MaxLevel)
		d.grant(1, test.ttl)
		d.put(test.key, "text", 1)
		d.putWithTTL("cached", "text")
		d.close()
		if got, err := InFile(t.Context(), d.path); err != nil || got != test.want {
			t.Errorf("%+v: got %t, %v", test, got, err)
		}
	}
}

func TestCanceled(t *testing.T) {
	d := newData(t, member.MaxLevel)
	d.grant(1, 10)
	d.put("l/1", "", 1)
	d.close()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := End(ctx, d.path, Options{Now: now}); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

// A report must fit in the receipt of a rebuild, and in the log.
func TestListCountsLeasesWithLongKeys(t *testing.T) {
	var l List
	for id := range lease.ID(maxNamed) {
		l.add(id, month, []string{strings.Repeat("k", 200<<10)})
	}
	if len(l.Leases) != 1 || l.More != maxNamed-1 {
		t.Errorf("the list names %d leases and counts %d more, want 1 and %d", len(l.Leases), l.More, maxNamed-1)
	}
}
