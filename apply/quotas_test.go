package apply_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply/quota"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc/backend"
)

func setQuota(prefix string, keys, bytes int64) *requestpb.InternalRaftRequest {
	return &requestpb.InternalRaftRequest{QuotaSet: &coorddpb.SetQuotaRequest{Prefix: []byte(prefix), MaxKeys: keys, MaxBytes: bytes}}
}

func deleteQuota(prefix string) *requestpb.InternalRaftRequest {
	return &requestpb.InternalRaftRequest{QuotaDelete: &coorddpb.DeleteQuotaRequest{Prefix: []byte(prefix)}}
}

func withQuotas(t *testing.T) *replica {
	r := newReplica(t)
	r.do(raise(member.LeaseLevel, testOrigin))
	return r
}

// count returns the entries with which a leader would end the counts that are due.
func (r *replica) count(t *testing.T) (entries []*requestpb.InternalRaftRequest) {
	r.m.Publish()
	requests, err := r.m.Quotas.Count(t.Context())
	must.OK(t, err)
	for _, one := range requests {
		entries = append(entries, &requestpb.InternalRaftRequest{QuotaCount: one})
	}
	return entries
}

// tenants is a plain model of quotas. It keeps every version, and counts by looking at all of them.
type tenants struct {
	versions       map[string][]sized
	limits         map[string][2]int64
	rev, compacted int64
}

type sized struct {
	rev   int64
	value int // -1 for a deletion
}

func (m *tenants) value(key string) int {
	if v := m.versions[key]; len(v) > 0 {
		return v[len(v)-1].value
	}
	return -1
}

func (m *tenants) usage(prefix string) (keys, bytes int64) {
	for key, versions := range m.versions {
		if !strings.HasPrefix(key, prefix) {
			continue
		}
		if m.value(key) >= 0 {
			keys++
		}
		for i, v := range versions {
			if v.rev > m.compacted || v.value >= 0 && (i+1 == len(versions) || versions[i+1].rev > m.compacted) {
				bytes += int64(len(key) + max(v.value, 0) + 64)
			}
		}
	}
	return keys, bytes
}

// fits reports whether puts fit. It takes the bytes from r while a count is due.
func (m *tenants) fits(r *replica, puts map[string]int) bool {
	for prefix, limit := range m.limits {
		keys, bytes := m.usage(prefix)
		if q := r.m.Quotas.Get([]byte(prefix)); q.Counting {
			bytes = q.Bytes
		}
		var moreKeys, moreBytes int64
		for key, value := range puts {
			if strings.HasPrefix(key, prefix) {
				if moreBytes += int64(len(key) + value + 64); m.value(key) < 0 {
					moreKeys++
				}
			}
		}
		if limit[0] > 0 && moreKeys > 0 && keys+moreKeys > limit[0] || limit[1] > 0 && moreBytes > 0 && bytes+moreBytes > limit[1] {
			return false
		}
	}
	return true
}

// write applies a random write to r and to the model, and reports whether it was refused.
func (m *tenants) write(t *testing.T, r *replica, rng *rand.Rand, name func() string) (refused bool) {
	puts, txn, doomed := map[string]int{}, new(rpcpb.TxnRequest), ""
	if rng.IntN(4) == 0 {
		doomed = name()
		d := &rpcpb.DeleteRangeRequest{Key: []byte(doomed), RangeEnd: kvpb.PrefixEnd([]byte(doomed))}
		txn.Success = append(txn.Success, &rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestDeleteRange{RequestDeleteRange: d}})
	}
	for range rng.IntN(3) {
		key := name()
		if _, twice := puts[key]; twice || doomed != "" && strings.HasPrefix(key, doomed) {
			continue
		}
		p := &rpcpb.PutRequest{Key: []byte(key), Value: make([]byte, rng.IntN(200)), TtlSeconds: rng.Int64N(2) * 60}
		if puts[key] = len(p.Value); m.value(key) >= 0 && rng.IntN(5) == 0 {
			p.Value, p.IgnoreValue, puts[key] = nil, true, m.value(key)
		}
		txn.Success = append(txn.Success, &rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestPut{RequestPut: p}})
	}
	req := &requestpb.InternalRaftRequest{Txn: txn}
	switch {
	case len(txn.Success) == 1 && doomed == "":
		req = &requestpb.InternalRaftRequest{Put: txn.Success[0].GetRequestPut()}
	case rng.IntN(2) == 0: // nested, beside a branch that never fits
		never := &rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestPut{RequestPut: put(name(), strings.Repeat("x", 5000), 0).Put}}
		req.Txn = &rpcpb.TxnRequest{Success: []*rpcpb.RequestOp{{Request: &rpcpb.RequestOp_RequestTxn{RequestTxn: txn}}}, Failure: []*rpcpb.RequestOp{never}}
	}
	if !m.fits(r, puts) {
		r.wantError(req, errs.ErrPrefixQuota)
		return true
	}
	res := r.append(1, req)
	must.OK(t, res.Err)
	for key := range m.versions {
		if doomed != "" && strings.HasPrefix(key, doomed) && m.value(key) >= 0 {
			puts[key] = -1
		}
	}
	m.rev += int64(min(len(puts), 1))
	for key, value := range puts {
		m.versions[key] = append(m.versions[key], sized{m.rev, value})
	}
	return false
}

// Counts arrive late, twice, in any order or never, while rows are removed at any pace and the member crashes.
func TestQuotasAgainstModel(t *testing.T) {
	testenv.SkipLong(t)
	rng := rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 0))
	name := func() (s string) {
		for range 1 + rng.IntN(3) {
			s += []string{"a", "b", "\xff"}[rng.IntN(3)]
		}
		return s
	}
	r, m := withQuotas(t), &tenants{versions: map[string][]sized{}, limits: map[string][2]int64{}, rev: 1, compacted: -1}
	var counts []*requestpb.InternalRaftRequest
	refusals, exact := 0, 0
	reached := func() bool { return refusals >= 20 && exact >= 1000 }
	for range testenv.SeedsUntil(t, 4000, "20 refusals and 1000 exact counts", reached) {
		switch x := rng.IntN(100); {
		case x < 4:
			prefix, limit := name(), [2]int64{rng.Int64N(8) - 1, rng.Int64N(5)*1000 - 1}
			r.do(setQuota(prefix, limit[0], limit[1]))
			if limit[0] == 0 {
				limit[0] = m.limits[prefix][0]
			}
			m.limits[prefix] = limit
		case x < 12:
			prefix := name()
			_, had := m.limits[prefix]
			if delete(m.limits, prefix); r.do(deleteQuota(prefix)).(*coorddpb.DeleteQuotaResponse).Deleted != had {
				t.Fatalf("the prefix %q had a quota: %v", prefix, had)
			}
		case x < 16 && m.rev > m.compacted:
			m.compacted = max(m.compacted+1, m.rev-rng.Int64N(5))
			r.do(&requestpb.InternalRaftRequest{Compaction: &rpcpb.CompactionRequest{Revision: m.compacted}})
		case x < 24:
			counts = append(counts[max(len(counts)-3, 0):], r.count(t)...)
		case x < 34 && len(counts) > 0:
			r.do(counts[rng.IntN(len(counts))])
		case x < 40:
			r.m.CompactStep(1 + rng.IntN(20))
		case x < 42:
			must.OK(t, r.m.Commit(true))
		case x < 43:
			r.crash()
		case m.write(t, r, rng, name):
			refusals++
		}
		list := r.m.Quotas.List()
		var prefixes []string
		for _, q := range list {
			prefixes = append(prefixes, string(q.Prefix))
			if keys, bytes := m.usage(string(q.Prefix)); q.Keys != keys || !q.Counting && q.Bytes != bytes {
				t.Fatalf("%v, but a recount has %d keys and %d bytes", q, keys, bytes)
			} else if !q.Counting {
				exact++
			}
		}
		due := slices.ContainsFunc(list, (*coorddpb.Quota).GetCounting)
		if !slices.Equal(prefixes, slices.Sorted(maps.Keys(m.limits))) || due != r.m.Quotas.Due() {
			t.Fatalf("the quotas %v, with a count due: %v; want %v", list, r.m.Quotas.Due(), m.limits)
		}
	}
	r.m.Publish()
	must.OK(t, r.m.Check())
}

// A late copy of a refused write stays refused. An idempotency key can be used again when there is room.
func TestQuotaRefusalsAndRepeatedWrites(t *testing.T) {
	r := withQuotas(t)
	r.do(setQuota("t/", 1, 0))
	r.do(withKey(put("t/1", "v", 0), "first", ""))
	r.wantRepeat(withKey(put("t/1", "v", 0), "first", ""), 2)
	r.wantError(withID(put("t/2", "v", 0), 1, 1, 1), errs.ErrPrefixQuota)
	r.wantError(withKey(put("t/3", "v", 0), "second", ""), errs.ErrPrefixQuota)
	r.do(deleteQuota("t/"))
	r.wantError(withID(put("t/2", "v", 0), 1, 1, 1), errs.ErrPrefixQuota)
	r.do(withKey(put("t/3", "v", 0), "second", ""))
}

func TestLimitsOfQuotas(t *testing.T) {
	testenv.SkipLong(t)
	testenv.SkipSequential(t)
	r := newReplica(t)
	r.do(raise(member.FailoverLevel, testOrigin))
	r.wantError(setQuota("a", 1, 0), errs.ErrQuotasUnsupported)
	r.do(raise(member.LeaseLevel, testOrigin))
	long := strings.Repeat("x", 1024)
	for _, bad := range []*requestpb.InternalRaftRequest{setQuota("", 1, 1), setQuota(long+"x", 1, 1), setQuota("a", -2, 1), setQuota("a", 1, -2)} {
		r.wantError(bad, errs.ErrQuotaInvalid)
	}
	r.do(setQuota(long, 1, 0))
	for i := 1; i < 10_000; i++ {
		r.do(setQuota(fmt.Sprintf("y%05d", i), 1, 0))
	}
	r.wantError(setQuota("one more", 1, 0), errs.ErrTooManyQuotas)
	r.do(setQuota(long, 2, 0))
	for _, entry := range r.count(t) {
		if r.do(entry); entry.SizeVT() > 32<<10 {
			t.Fatalf("an entry has %d bytes", entry.SizeVT())
		}
	}
	if r.m.Quotas.Due() {
		t.Error("a count is still due")
	}
}

// A new cluster counts again, since another program may have written. One below the level has no quotas.
func TestQuotasInANewCluster(t *testing.T) {
	for level, want := range map[member.Level]int{member.LeaseLevel: 1, member.OriginLevel: 0} {
		r := withQuotas(t)
		r.do(setQuota("t/", 1, 0))
		r.do(r.count(t)[0])
		r.do(put("t/1", "v", 0))
		if r.m.Publish(); level < member.LeaseLevel {
			r.m.LowerLevel(level)
		}
		must.OK(t, r.m.Found(r.m.Position().Index, 1, []member.Member{{ID: 1}}, true))
		r.close()
		r.open()
		if list := r.m.Quotas.List(); len(list) != want || want > 0 && (!list[0].Counting || list[0].Keys != 1) {
			t.Errorf("level %d: %v", level, list)
		}
	}
}

func FuzzQuotaRow(f *testing.F) {
	f.Add([]byte("qt/"), []byte{2, 2, 2, 3, 0}, []byte{0})
	f.Add([]byte("qt/"), []byte{2, 2, 2}, []byte{0})
	f.Add([]byte("qt/"), []byte{2, 2, 2, 3, 0}, []byte{0, 0})
	f.Add([]byte("t/"), []byte{2, 2, 2, 3, 0}, []byte{0})
	f.Fuzz(func(t *testing.T, key, value, tally []byte) {
		if len(key) == 0 || len(key) > 1024 || string(key) == "w" {
			return
		}
		r := withQuotas(t)
		r.m.Backend.Put(backend.BucketQuotas, key, value)
		r.m.Backend.Put(backend.BucketQuotas, []byte("w"), tally)
		must.OK(t, r.m.Commit(true))
		table, err := quota.Open(r.m.Backend, r.m.KV)
		if err != nil && !strings.Contains(err.Error(), "damaged") || err == nil && table.Get(key[1:]) == nil {
			t.Fatal(errors.Join(errors.New("the row is neither refused nor loaded"), err))
		}
	})
}

func TestMembersCompareTheirQuotas(t *testing.T) {
	sums := map[uint32]bool{}
	for _, limit := range []int64{1, 2, 2} {
		r := withQuotas(t)
		r.do(setQuota("t/", limit, 0))
		sums[r.append(1, &requestpb.InternalRaftRequest{WindowEnd: new(requestpb.WindowEndRequest)}).Window.Outcomes] = true
	}
	if len(sums) != 2 {
		t.Errorf("two tables have the checksums %v", sums)
	}
}
