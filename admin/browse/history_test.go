package browse

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// version is an event of the model. An empty value stands for a missing key.
type version struct {
	rev              int64
	key, value, prev string
}

// list returns the result of a query.
func list(t *testing.T, k HistoryKeys, q HistoryQuery) (*History, []version) {
	t.Helper()
	k.Timeout = time.Minute
	l, err := k.List(t.Context(), q)
	must.OK(t, err)
	var got []version
	must.OK(t, l.Each(t.Context(), func(group []*kvpb.Event) error {
		for _, e := range group {
			got = append(got, version{e.Kv.ModRevision, string(e.Kv.Key), string(e.Kv.Value), string(e.PrevKv.GetValue())})
		}
		return nil
	}))
	return l, got
}

// model is all events of a cluster.
type model struct {
	events         []version
	now            map[string]string
	rev, compacted int64
}

// set records an event of the current revision.
func (m *model) set(key, value string) {
	m.events = append(m.events, version{m.rev, key, value, m.now[key]})
	if m.now[key] = value; value == "" {
		delete(m.now, key)
	}
}

// list returns all versions that remain of some keys, up to a revision.
func (m *model) list(k HistoryKeys, to int64) (all []version) {
	for i, v := range m.events {
		replaced := slices.ContainsFunc(m.events[i+1:], func(w version) bool { return w.key == v.key && w.rev <= m.compacted })
		if v.rev <= m.compacted {
			v.prev = ""
		}
		if (v.key == k.Key || k.Prefix && strings.HasPrefix(v.key, k.Key)) && v.rev <= to && (v.rev >= m.compacted || !replaced && v.value != "") {
			all = append(all, v)
		}
	}
	return all
}

func TestAgainstModel(t *testing.T) {
	r := rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 0))
	ctx, c := testnode.Context(t), testnode.Start(t).Client()
	m := &model{now: map[string]string{}, rev: 1}
	for step := range 250 {
		prefix := []string{"a/", "b/"}[r.IntN(2)]
		key := fmt.Sprint(prefix, r.IntN(12))
		switch n := r.IntN(30); {
		case n == 0 && m.rev > max(m.compacted, 1):
			m.compacted = max(m.compacted, 1) + 1 + r.Int64N(m.rev-max(m.compacted, 1))
			_, err := c.Compact(ctx, m.compacted)
			must.OK(t, err)
		case n < 4:
			resp, err := c.Delete(ctx, prefix, client.WithPrefix())
			must.OK(t, err)
			m.rev = resp.Header.Revision
			for _, key := range slices.Sorted(maps.Keys(m.now)) {
				if strings.HasPrefix(key, prefix) {
					m.set(key, "")
				}
			}
		default:
			_, err := c.Put(ctx, key, fmt.Sprint(step))
			must.OK(t, err)
			m.rev++
			m.set(key, fmt.Sprint(step))
		}
		if step%3 != 0 {
			continue
		}
		k := []HistoryKeys{{Key: key}, {Key: prefix, Prefix: true}, {Prefix: true}, {Key: "never"}}[r.IntN(4)]
		k.Client = c
		q, to := HistoryQuery{Limit: r.IntN(4) * r.IntN(8)}, m.rev
		if r.IntN(3) == 0 {
			to -= r.Int64N(m.rev - max(m.compacted, 1) + 1)
			q.To = to
		}
		want := m.list(k, to)
		more := q.Limit > 0 && len(want) > q.Limit
		if more {
			want = want[len(want)-q.Limit:]
		}
		if l, got := list(t, k, q); !slices.Equal(got, want) || l.More != more || l.Compacted != m.compacted || l.Revision != to {
			t.Fatalf("step %d, key %q, %+v, compacted at %d:\ngot  %v, %+v\nwant %v, more %t", step, k.Key, q, m.compacted, got, l, want, more)
		}
	}
}

// The versions of a key are found behind many revisions of other keys.
func TestOldVersions(t *testing.T) {
	ctx, c := testnode.Context(t), testnode.Start(t).Client()
	for _, value := range []string{"1", "2", "3"} {
		_, err := c.Put(ctx, "quiet", value)
		must.OK(t, err)
	}
	for range firstWindow + 1 {
		_, err := c.Put(ctx, "busy", "x")
		must.OK(t, err)
	}
	l, got := list(t, HistoryKeys{Client: c, Key: "quiet"}, HistoryQuery{Limit: 2})
	if want := []version{{3, "quiet", "2", "1"}, {4, "quiet", "3", "2"}}; !slices.Equal(got, want) || !l.More {
		t.Fatalf("got %v, more %t; want %v", got, l.More, want)
	}
}

func TestUnreadableRevisions(t *testing.T) {
	ctx, c := testnode.Context(t), testnode.Start(t).Client()
	for range 3 {
		_, err := c.Put(ctx, "k", "v")
		must.OK(t, err)
	}
	k := HistoryKeys{Client: c, Key: "k", Timeout: time.Minute}
	l, err := k.List(ctx, HistoryQuery{})
	must.OK(t, err)
	_, err = c.Compact(ctx, 4)
	must.OK(t, err)
	if err := l.Each(ctx, func([]*kvpb.Event) error { return nil }); !errors.Is(err, errs.ErrCompacted) {
		t.Errorf("after a compaction: got %v", err)
	}
	for to, want := range map[int64]error{3: errs.ErrCompacted, 5: errs.ErrFutureRev} {
		if _, err := k.List(ctx, HistoryQuery{To: to}); !errors.Is(err, want) {
			t.Errorf("revision %d: got %v, want %v", to, err, want)
		}
	}
}

// At returns all keys from a member whose responses hold only a few of them.
func TestSmallResponses(t *testing.T) {
	ctx, cfg := testnode.Context(t), embed.NewTestConfig(t.TempDir())
	cfg.MaxRequestBytes, cfg.MaxResponseBytes = 300<<10, 1<<20
	n, err := embed.Start(ctx, cfg)
	must.OK(t, err)
	defer n.Close()
	must.OK(t, n.WaitReady(ctx))
	const keys = 24
	for i := range keys {
		_, err := n.Client().Put(ctx, fmt.Sprintf("k%02d", i), strings.Repeat("x", i/12*(200<<10)))
		must.OK(t, err)
	}
	i := 0
	for kv, err := range (HistoryKeys{Client: n.Client(), Key: "k", Prefix: true, Timeout: time.Minute}).At(ctx, keys+1) {
		if err != nil || string(kv.Key) != fmt.Sprintf("k%02d", i) {
			t.Fatalf("key %d: got %q, %v", i, kv.GetKey(), err)
		}
		i++
	}
	if i != keys {
		t.Fatalf("got %d keys", i)
	}
}
