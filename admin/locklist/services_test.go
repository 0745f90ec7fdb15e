package locklist

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/errs/grpcerr"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/doctor"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/protocol/groupkeys"
	"github.com/coordd/coordd/protocol/period"
)

// store is a member, and the connection of its searches.
type store struct {
	grpc.ClientConnInterface
	t      testing.TB
	c      *client.Client
	before func(request any) error // precedes each call of a search
}

func newStore(t testing.TB) *store {
	n := testnode.Start(t)
	testnode.AwaitLeaseLevel(t, n.Client())
	return &store{n.Conn(), t, n.Client(), func(any) error { return nil }}
}

func inStore(t *testing.T, test func(*testing.T, *store)) {
	synctest.Test(t, func(t *testing.T) { test(t, newStore(t)) })
}

func (s *store) Invoke(ctx context.Context, method string, req, resp any, opts ...grpc.CallOption) error {
	if err := s.before(req); err != nil {
		return grpcerr.ToStatus(err)
	}
	return s.ClientConnInterface.Invoke(ctx, method, req, resp, opts...)
}

func (s *store) put(key, value string, opts ...client.PutOption) int64 {
	return must.Get(s.c.Put(s.t.Context(), key, value, opts...))(s.t).Header.Revision
}

// fill writes n keys, a multiple of 100.
func (s *store) fill(n int, format, value string, opts ...client.PutOption) {
	for i := 0; i < n; i += 100 {
		var ops []client.Op
		for k := range 100 {
			ops = append(ops, client.OpPut(fmt.Sprintf(format, i+k), value, opts...))
		}
		must.Get(s.c.Txn(s.t.Context()).Then(ops...).Commit())(s.t)
	}
}

// join adds an instance to a group, and returns the option for its claims.
func (s *store) join(name string, shards int, record string) client.PutOption {
	id := must.Get(s.c.Grant(s.t.Context(), 3600))(s.t).ID
	lease := client.WithLease(client.LeaseID(id))
	s.put(groupkeys.Of(name).Entry(id), fmt.Sprintf(`{"shards":%d,"record":%q}`, shards, record), lease)
	return lease
}

func (s *store) newSearch() *ServiceSearch {
	c := must.Get(client.NewFromConn(s))(s.t)
	s.t.Cleanup(func() { _ = c.Close() })
	return &ServiceSearch{Client: c, Now: time.Now(), Timeout: time.Minute, Until: time.Now().Add(time.Minute)}
}

func (s *store) search(prefix string) *ServiceSearch {
	search := s.newSearch()
	must.OK(s.t, search.Prefix(s.t.Context(), prefix))
	return search
}

// hourly returns the record of a run that began some time ago.
func hourly(r period.Record, ago time.Duration) string {
	r.PeriodMs, r.Start, r.Due = time.Hour.Milliseconds(), time.Now().Add(-ago), time.Now().Add(-ago)
	value, _ := json.Marshal(r) // it has no other types
	return string(value)
}

func TestJobs(t *testing.T) {
	inStore(t, func(t *testing.T, s *store) {
		const hourMs = 3_600_000
		held := s.put("j/1", "")
		for _, c := range []struct {
			record  period.Record
			minutes time.Duration
			check   string
			idle    bool
		}{
			{period.Record{State: period.Succeeded}, -600, "", false},
			{period.Record{State: period.Succeeded}, 59, "", false},
			{period.Record{State: period.Succeeded}, 89, "", true},
			{period.Record{State: period.Succeeded}, 91, doctor.JobOverdue, true},
			{period.Record{State: period.Succeeded, TookMs: 3 * hourMs}, 181, "", true},
			{period.Record{State: period.Failed}, 1, doctor.JobFails, true},
			{period.Record{State: period.Abandoned, Failures: 1}, 1, doctor.JobFails, true},
			{period.Record{State: period.Started, Token: held + 1}, 1, doctor.JobFails, true},
			{period.Record{State: period.Started, Token: held}, 89, "", false},
			{period.Record{State: period.Started, Token: held}, 91, doctor.JobOverdue, false},
			{period.Record{State: period.Started, Token: held, Failures: 1}, 1, doctor.JobFails, false},
			{period.Record{State: period.Started, Token: held, LimitMs: 3 * hourMs}, 180, "", false},
			{period.Record{State: period.Started, Token: held, LimitMs: 1000}, 2, doctor.JobOverdue, false},
			{period.Record{State: period.Started, Token: held, LastSuccess: time.Now().Add(-3 * time.Hour)}, 80, "", false},
			{period.Record{State: period.Started, Token: held, LastSuccess: time.Now().Add(-5 * time.Hour)}, 1, doctor.JobOverdue, false},
			{period.Record{State: period.Stopped}, 1, "", true},
			{period.Record{State: period.Stopped}, 91, doctor.JobOverdue, true},
			{period.Record{State: period.Stopped, LastSuccess: time.Now().Add(-2 * time.Hour)}, 1, doctor.JobOverdue, true},
		} {
			s.put("j.last-run", hourly(c.record, c.minutes*time.Minute))
			if j := s.search("").Jobs[0]; j.Problem.Check != c.check || j.Idle != c.idle || c.check == doctor.JobFails && j.Failures != 1 {
				t.Errorf("%+v: found %+v", c, j)
			}
			if err := s.newSearch().Forget(t.Context(), "j"); (err == nil) != c.idle || (len(s.search("").Jobs) == 0) != c.idle {
				t.Errorf("%+v: forgetting: %v", c, err)
			}
		}
	})
}

func TestForgetKeepsDataAndNewRuns(t *testing.T) {
	inStore(t, func(t *testing.T, s *store) {
		s.put("data.last-run", "yesterday")
		s.put("j.last-run", hourly(period.Record{State: period.Failed}, 0))
		s.before = func(r any) error {
			if _, ok := r.(*rpcpb.TxnRequest); ok {
				s.put("j.last-run", hourly(period.Record{State: period.Succeeded}, 0))
			}
			return nil
		}
		for _, name := range []string{"data", "j"} {
			if s.newSearch().Forget(t.Context(), name) == nil || must.Get(s.c.Get(t.Context(), name+".last-run"))(t).Count != 1 {
				t.Errorf("%s was forgotten", name)
			}
		}
	})
}

func TestUnownedShards(t *testing.T) {
	inStore(t, func(t *testing.T, s *store) {
		want := func(after time.Duration, unowned, stuck string) {
			t.Helper()
			time.Sleep(after)
			found := s.search("")
			if g := found.Groups[0]; found.Cut != "" || g.Unowned.String() != unowned ||
				!strings.Contains(g.Problem.Text, stuck) || (stuck == "") != (g.Problem.Check == "") {
				t.Fatalf("found %+v", found)
			}
		}
		lease := s.join("g", 4, "")
		want(0, "0-3", "")
		s.put("g.group/claims/4/2", "", lease)
		want(29*time.Second, "0-1,3", "")
		s.put("g.group/claims/4/0", "", lease)
		want(3*time.Second, "1,3", "2 of 4 shards (1,3)")
		time.Sleep(12 * time.Second)
		moved := must.Get(s.c.Delete(t.Context(), "g.group/claims/4/0"))(t)
		want(0, "0-1,3", "(1,3)") // shard 0 also had no owner 20 and 30 s ago

		must.Get(s.c.Compact(t.Context(), moved.Header.Revision))(t)
		s.join("h", 0, "")
		if found := s.search(""); !strings.Contains(found.Cut, "history") || len(found.Groups) != 2 {
			t.Errorf("without a history: %+v", found)
		}
		want(32*time.Second, "0-1,3", "(0-1,3)")
	})
}

func TestFailingGroups(t *testing.T) {
	inStore(t, func(t *testing.T, s *store) {
		want := func(field, check string) {
			t.Helper()
			id := must.Get(s.c.Grant(t.Context(), 10))(t).ID
			s.put(groupkeys.Of("g").Entry(id), `{"record":1,`+field+"}", client.WithLease(client.LeaseID(id)))
			if found := s.search(""); found.Groups[0].Problem.Check != check || found.Cut != "" {
				t.Errorf("%s: found %+v", field, found)
			}
			time.Sleep(12 * time.Second)
		}
		want(`"failing":true`, doctor.ShardsFail)
		want(`"yields":1`, doctor.ShardsFail)
		want(`"waits":2`, "")
		want(`"waits":2`, "")
		want(`"waits":2`, doctor.ShardsFail)
		want(`"answers":true`, "")
	})
}

func TestUnreadJobHidesNoOther(t *testing.T) {
	inStore(t, func(t *testing.T, s *store) {
		s.fill(100, "j%d.last-run", hourly(period.Record{State: period.Failed}, 0))
		s.before = func(r any) error {
			if string(r.(*rpcpb.RangeRequest).Key) == "j1.last-run" {
				return errs.ErrResponseTooLarge
			}
			return nil
		}
		if found := s.search(""); len(found.Jobs) != 99 || found.Unread == nil || found.Cut == "" {
			t.Errorf("%d jobs, %v, %q", len(found.Jobs), found.Unread, found.Cut)
		}
	})
}

func TestNotes(t *testing.T) {
	inStore(t, func(t *testing.T, s *store) {
		id := must.Get(s.c.Grant(t.Context(), 60))(t).ID
		for field, want := range map[string]string{`"waits":2`: "joining", `"failing":true`: "keeps failing", `"yields":0`: "given up", "": "invalid"} {
			s.put(groupkeys.Of("g").Entry(id), `{"record":1,`+field+"}", client.WithLease(client.LeaseID(id)))
			if got := s.search("").Groups[0].Instances[0].Note; !strings.Contains(got, want) {
				t.Errorf("%s: %q", field, got)
			}
		}
	})
}

func TestLimits(t *testing.T) {
	testenv.SkipLong(t)
	inStore(t, func(t *testing.T, s *store) {
		want := func(found *ServiceSearch, groups int, cut string) {
			t.Helper()
			if len(found.Groups) != groups || !strings.Contains(found.Cut, cut) || (cut == "") != (found.Cut == "") ||
				strings.Contains(fmt.Sprint(found.Report().Findings(nil, nil)), doctor.ServicesUnchecked) != (cut != "") {
				t.Fatalf("%d groups, and cut by %q", len(found.Groups), found.Cut)
			}
		}
		s.fill(10_000, "g.group/claims/10000/%d", "", s.join("g", 10_000, strings.Repeat("é", recordBytes)))
		s.fill(100, "j%d.last-run", hourly(period.Record{State: period.Failed}, 0))
		found := s.search("")
		want(found, 1, "")
		if in := found.Groups[0].Instances[0]; in.Shards.String() != "0-9999" || !strings.HasSuffix(in.Record, "é…") {
			t.Errorf("found %+v", in)
		}
		if f := found.Report().Findings(nil, nil); len(f) != 11 || !strings.Contains(f[10].Seen, "90 more") {
			t.Errorf("found %v", f)
		}
		want(s.search("g.group/instances/"), 0, "")

		s.before = func(any) error { time.Sleep(11 * time.Second); return nil }
		want(s.search(""), 1, "limit of time")

		for _, fitting := range []int64{0, 1, 500, pageKeys} {
			s.before = func(r any) error {
				if r.(*rpcpb.RangeRequest).Limit > fitting {
					return errs.ErrResponseTooLarge
				}
				return nil
			}
			found = s.newSearch()
			if err := found.Prefix(t.Context(), "j"); (err == nil && len(found.Jobs) == 100) != (fitting > 0) || (err == nil) != (found.Cut == "") {
				t.Errorf("%d keys fit into a response: %v", fitting, err)
			}
		}

		for range MaxServiceBytes >> 20 {
			s.join("a", 0, strings.Repeat("x", 1<<20))
		}
		want(s.search(""), 1, "cannot examine a")
		s.fill(2400, "k%d.last-run", hourly(period.Record{State: period.Failed, Error: strings.Repeat("x", 7000)}, 0))
		want(s.search("k"), 0, "limit of memory")
	})
}

func BenchmarkSearch(b *testing.B) {
	s := newStore(b)
	s.fill(1_000_000, "a/orders/2026/customer-%012d", "")
	s.fill(10_000, "z.group/claims/10000/%d", "", s.join("z", 10_000, ""))
	s.fill(100, "z/%d.last-run", hourly(period.Record{State: period.Succeeded}, 0))
	for name, prefix := range map[string]string{"alone": "z", "beside a million keys": ""} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if found := s.search(prefix); len(found.Jobs) != 100 || len(found.Groups) != 1 || found.Cut != "" {
					b.Fatalf("incomplete: %s", found.Cut)
				}
			}
		})
	}
}
