package integrity

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/pkg/pace"
)

// peers are the other members of a test, with their checksums.
type peers struct {
	mu      sync.Mutex
	windows map[uint64]*Windows // without a member that cannot be reached
	rows    map[uint64]uint32
	based   func(id uint64, rev int64) (int64, error) // the compaction on which a checksum is based; nil = none
	urgent  []bool                                    // for each call of HashKV, also that of the leader
}

func (p *peers) Windows(_ context.Context, to uint64, r *peerpb.WindowsRequest) (*peerpb.WindowsResponse, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if w := p.windows[to]; w != nil {
		return w.Answer(r), nil
	}
	return nil, errors.New("not reachable")
}

func (p *peers) record(ctx context.Context) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.urgent = append(p.urgent, pace.IsUrgent(ctx))
}

func (p *peers) HashKV(ctx context.Context, to uint64, r *rpcpb.HashKVRequest) (*rpcpb.HashKVResponse, error) {
	p.record(ctx)
	p.mu.Lock()
	defer p.mu.Unlock()
	if sum, ok := p.rows[to]; ok {
		resp := &rpcpb.HashKVResponse{Hash: sum, HashRevision: r.Revision}
		var err error
		if p.based != nil {
			resp.CompactRevision, err = p.based(to, r.Revision)
		}
		return resp, err
	}
	return nil, errors.New("not reachable")
}

// leader is member 1, the leader of a test, with a real state machine.
type leader struct {
	t *testing.T
	c *Checker
	m *apply.Machine
	// ended is called with the window that an entry ends, and returns the checksums of the other members
	// for it.
	ended     func(w backend.Window) map[uint64]backend.Window
	peers     *peers
	copied    uint64
	dataBytes int64
	hashed    int // number of calls of HashKV

	reading   time.Duration // of HashKV
	compacted func() int64
	last      int64 // the current revision; 0 = far ahead
}

func (l *leader) IsLeader() bool            { return true }
func (l *leader) AppliedIndex() uint64      { return l.m.Position().Index }
func (l *leader) Members() []*member.Member { return l.m.Members.Members() }
func (l *leader) Alarms() *apply.Alarms     { return l.m.Alarms }
func (l *leader) DataBytes() int64          { return l.dataBytes }
func (l *leader) Copied() uint64            { return l.copied }
func (l *leader) CompactedRevision() int64  { return l.compacted() }
func (l *leader) HashKV(ctx context.Context, rev int64) (*rpcpb.HashKVResponse, error) {
	l.peers.record(ctx)
	l.hashed++
	if l.last > 0 && rev > l.last {
		return nil, errors.New("a future revision")
	}
	time.Sleep(l.reading)
	return &rpcpb.HashKVResponse{Hash: 7, HashRevision: max(rev, 1)}, nil
}

func (l *leader) Propose(_ context.Context, r *requestpb.InternalRaftRequest, _ bool) error {
	data, err := r.MarshalVT()
	if err != nil {
		return err
	}
	index, term := l.m.Position().Index+1, uint64(1)
	_, res := l.m.Apply(&raftpb.Entry{Index: &index, Term: &term, Data: data}, nil)
	if res.Window == nil {
		return res.Err
	}
	l.c.Windows.Add(*res.Window)
	l.peers.mu.Lock()
	defer l.peers.mu.Unlock()
	for id, w := range l.ended(*res.Window) {
		l.peers.windows[id].Add(w)
	}
	return res.Err
}

// newLeader returns the leader of a cluster of three members.
func newLeader(t *testing.T, dir string) *leader {
	l := &leader{t: t, peers: &peers{windows: map[uint64]*Windows{2: {}, 3: {}}, rows: map[uint64]uint32{}}}
	l.compacted = func() int64 { return 0 }
	var err error
	if l.m, err = apply.Open(filepath.Join(dir, "db"), apply.Options{Backend: backend.Options{Member: 1}}); err != nil {
		t.Fatal(err)
	}
	var members []member.Member
	for id := range member.ID(3) {
		members = append(members, member.Member{ID: id + 1, PeerURLs: []string{"http://" + id.String() + ":1"}})
	}
	if err := l.m.Found(1, 1, members, false); err != nil {
		t.Fatal(err)
	}
	l.c = New(Options{ID: 1, Member: l, Peers: l.peers, Logger: zap.NewNop()})
	return l
}

// alarms returns the members with an alarm.
func (l *leader) alarms() (ids []uint64) {
	for _, a := range l.m.Alarms.List() {
		ids = append(ids, a.Member)
	}
	return ids
}

// run runs the checker for a time. The state machine must not be used meanwhile.
func (l *leader) run(d time.Duration) {
	ctx, cancel := context.WithTimeout(l.t.Context(), d)
	defer cancel()
	if err := l.c.Run(ctx); err != nil {
		l.t.Error(err)
	}
}

// If members differ and a third one is missing, its late answer decides. If it stays away, the cluster gets
// the alarm, until it returns.
func TestLateAnswer(t *testing.T) {
	for _, away := range []time.Duration{checksumTimeout / 2, 2 * checksumTimeout} {
		dir := t.TempDir()
		synctest.Test(t, func(t *testing.T) {
			l := newLeader(t, dir)
			defer l.m.Close()
			late := l.peers.windows[3]
			delete(l.peers.windows, 3)
			first := true
			l.ended = func(w backend.Window) map[uint64]backend.Window {
				late.Add(w)
				if first {
					w.Sum++
				}
				first = false
				return map[uint64]backend.Window{2: w}
			}
			if err := l.Propose(t.Context(), &requestpb.InternalRaftRequest{Put: &rpcpb.PutRequest{Key: []byte("k")}}, false); err != nil {
				t.Fatal(err)
			}
			l.run(away)
			if got, want := l.alarms(), []uint64{0}; away > checksumTimeout && !slices.Equal(got, want) || away < checksumTimeout && got != nil {
				t.Errorf("alarms of %v after %v without member 3", got, away)
			}
			l.peers.windows[3] = late
			l.run(3 * interval)
			if got := l.alarms(); !slices.Equal(got, []uint64{2}) {
				t.Errorf("alarms of %v when member 3 has answered", got)
			}
			if a, diverged := l.m.Alarms.Diverged(2); !diverged || a.Since != 1 || a.Until != 3 {
				t.Errorf("the alarm is %+v", a)
			}
			// The repaired member is not accused again because of its old checksums.
			l.peers.windows[2].Forget()
			if err := l.Propose(t.Context(), &requestpb.InternalRaftRequest{Divergence: &requestpb.DivergenceRequest{Member: 2, Until: 3, Repaired: true}}, false); err != nil {
				t.Fatal(err)
			}
			l.run(5 * interval)
			if got := l.alarms(); got != nil || l.c.Agreed() <= 3 {
				t.Errorf("alarms of %v after the repair; agreed up to %d", got, l.c.Agreed())
			}
		})
	}
}

// Without entries, the log stays as it is. So an idle cluster writes nothing.
func TestIdle(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		l := newLeader(t, dir)
		defer l.m.Close()
		l.ended = func(w backend.Window) map[uint64]backend.Window { return map[uint64]backend.Window{2: w, 3: w} }
		l.run(3 * interval)
		last := l.AppliedIndex()
		l.run(time.Minute)
		if now := l.AppliedIndex(); now != last || l.alarms() != nil {
			t.Errorf("entry %d after %d; alarms of %v", now, last, l.alarms())
		}
	})
}

func TestRows(t *testing.T) {
	for _, test := range []struct {
		two, three uint32 // 0: not reachable
		want       []uint64
	}{
		{7, 7, nil}, {7, 8, []uint64{3}}, {8, 7, []uint64{2}}, {8, 8, []uint64{1}}, {8, 9, []uint64{0}}, {8, 0, []uint64{0}}, {7, 0, nil}, {0, 0, nil},
	} {
		dir := t.TempDir()
		synctest.Test(t, func(t *testing.T) {
			l := newLeader(t, dir)
			defer l.m.Close()
			for id, sum := range map[uint64]uint32{2: test.two, 3: test.three} {
				if sum != 0 {
					l.peers.rows[id] = sum
				}
			}
			l.c.compareRows(t.Context(), l.c.electorate(), 0)
			if got := l.alarms(); !slices.Equal(got, test.want) {
				t.Errorf("checksums 7, %d, %d: alarms of %v, want %v", test.two, test.three, got, test.want)
			}
		})
	}
}

// A comparison after a compaction names the member that differs, whatever the others know of that compaction.
func TestRowsAfterCompaction(t *testing.T) {
	const compacted = 5
	other := func(members ...uint64) func(uint64, int64, time.Duration) (int64, error) {
		return func(id uint64, rev int64, _ time.Duration) (int64, error) {
			if rev == compacted && slices.Contains(members, id) {
				return compacted, nil
			}
			return 0, nil
		}
	}
	for name, based := range map[string]func(id uint64, rev int64, after time.Duration) (int64, error){
		"the right follower has another base": other(2),
		"the wrong follower has another base": other(3),
		"the leader has another base":         other(2, 3),
		"a compaction while the leader reads": func(_ uint64, _ int64, after time.Duration) (int64, error) {
			if after > 30*time.Second {
				return 0, errors.New("compacted")
			}
			return 0, nil
		},
	} {
		dir := t.TempDir()
		synctest.Test(t, func(t *testing.T) {
			l, begin := newLeader(t, dir), time.Now()
			defer l.m.Close()
			l.reading, l.peers.rows = time.Minute, map[uint64]uint32{2: 7, 3: 8}
			l.peers.based = func(id uint64, rev int64) (int64, error) { return based(id, rev, time.Since(begin)) }
			l.c.compareRows(t.Context(), l.c.electorate(), compacted)
			if got := l.alarms(); !slices.Equal(got, []uint64{3}) {
				t.Errorf("%s: alarms of %v", name, got)
			}
		})
	}
}

// If no later revision can decide, the difference is still reported.
func TestRowsAtTheLastRevision(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		l := newLeader(t, dir)
		defer l.m.Close()
		l.last, l.peers.rows = 5, map[uint64]uint32{2: 7, 3: 8}
		l.peers.based = func(id uint64, _ int64) (int64, error) { return 5 * int64(3-id), nil }
		l.c.compareRows(t.Context(), l.c.electorate(), 5)
		if got := l.alarms(); !slices.Equal(got, []uint64{0}) {
			t.Errorf("alarms of %v", got)
		}
	})
}

// With a compaction in each minute, the size of the data decides how many there are in a day.
func TestLargeComparisonsAreRare(t *testing.T) {
	testenv.SkipLong(t)
	for size, want := range map[int64]int{50e6: 1440, 600e6: 144, 8e9: 10} {
		dir := t.TempDir()
		synctest.Test(t, func(t *testing.T) {
			l := newLeader(t, dir)
			defer l.m.Close()
			l.peers.rows = map[uint64]uint32{2: 7, 3: 7}
			l.c.CompactInterval, l.dataBytes = time.Minute, size
			l.compacted = func() int64 { return time.Now().Unix() }
			ctx, cancel := context.WithTimeout(t.Context(), 24*time.Hour+30*time.Second)
			defer cancel()
			if err := l.c.RunRows(ctx); err != nil || l.hashed != want {
				t.Errorf("%d comparisons of %d bytes, want %d; %v", l.hashed, size, want, err)
			}
		})
	}
}

// A member keeps a bounded number of checksums, and answers with those that are asked for.
func TestWindows(t *testing.T) {
	var w Windows
	const n = maxWindows + 10
	for i := range uint64(n) {
		w.Add(backend.Window{Since: 10 * i, Until: 10*i + 10, Sum: uint32(i)}) // the first one is incomplete
	}
	for _, test := range []struct {
		after uint64
		want  int
	}{{0, maxWindows}, {10*n - 20, 2}, {10*n - 15, 2}, {10*n - 10, 1}, {10 * n, 0}} {
		r := w.Answer(&peerpb.WindowsRequest{After: test.after})
		if len(r.Windows) != test.want || r.Ended != 10*n || r.Version != backend.WindowVersion {
			t.Errorf("after %d: %d windows, up to %d", test.after, len(r.Windows), r.Ended)
		}
	}
	w.Forget()
	if r := w.Answer(&peerpb.WindowsRequest{}); len(r.Windows) != 0 || r.Ended != 10*n {
		t.Errorf("after Forget: %v", r)
	}
}

// The cluster has the alarm because nobody knew which data were right. The member with the wrong data is
// repaired before all have answered, so the first comparison stays open. Then the rows of a majority decide.
func TestRowsEndAlarmOfCluster(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		l := newLeader(t, dir)
		defer l.m.Close()
		l.ended = func(w backend.Window) map[uint64]backend.Window { return map[uint64]backend.Window{2: w, 3: w} }
		if err := l.Propose(t.Context(), &requestpb.InternalRaftRequest{Divergence: &requestpb.DivergenceRequest{Since: 1, Until: 2}}, false); err != nil {
			t.Fatal(err)
		}
		l.c.CompactInterval = time.Minute
		for _, x := range []struct {
			rows map[uint64]uint32
			want []uint64
		}{{map[uint64]uint32{2: 8}, []uint64{0}}, {map[uint64]uint32{2: 7}, nil}} {
			l.peers.rows = x.rows
			ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
			if err := l.c.RunRows(ctx); err != nil {
				t.Error(err)
			}
			cancel()
			if got := l.alarms(); !slices.Equal(got, x.want) {
				t.Errorf("rows %v: alarms of %v, want %v", x.rows, got, x.want)
			}
		}
	})
}

// Nobody knows whether member 1 or 2 is right. Member 3 then gets the data of one of them. This is no second
// opinion, even if the member with the copy leads.
func TestCopyDecidesNothing(t *testing.T) {
	for _, x := range []struct {
		copied uint64
		want   []uint64
	}{{0, []uint64{2}}, {1, []uint64{2}}, {2, []uint64{0}}} {
		dir := t.TempDir()
		synctest.Test(t, func(t *testing.T) {
			l := newLeader(t, dir)
			defer l.m.Close()
			if err := l.Propose(t.Context(), &requestpb.InternalRaftRequest{Divergence: &requestpb.DivergenceRequest{Since: 1, Until: 2}}, false); err != nil {
				t.Fatal(err)
			}
			l.copied = x.copied
			l.peers.rows = map[uint64]uint32{2: 8, 3: 7}
			l.c.compareRows(t.Context(), l.c.electorate(), 0)
			if got := l.alarms(); !slices.Equal(got, x.want) {
				t.Errorf("copied up to %d: alarms of %v, want %v", x.copied, got, x.want)
			}
		})
	}
}

// Nobody knows whether member 1 or 2 is right, until one of them finds damage in its own data file. Then the cluster
// continues without the answer of member 3.
func TestKnownDamageExplainsDifference(t *testing.T) {
	for _, order := range []string{"difference first", "damage first"} {
		dir := t.TempDir()
		synctest.Test(t, func(t *testing.T) {
			l := newLeader(t, dir)
			defer l.m.Close()
			report := func(r *requestpb.DivergenceRequest) {
				if err := l.Propose(t.Context(), &requestpb.InternalRaftRequest{Divergence: r}, false); err != nil {
					t.Fatal(err)
				}
			}
			damaged := &requestpb.DivergenceRequest{Member: 2, Until: 2}
			l.peers.rows = map[uint64]uint32{2: 8}
			if order == "difference first" {
				l.c.compareRows(t.Context(), l.c.electorate(), 0)
				if got := l.alarms(); !slices.Equal(got, []uint64{0}) {
					t.Errorf("alarms of %v", got)
				}
				report(damaged)
			} else {
				report(damaged)
				sums := map[uint64]uint32{1: 7, 2: 8} // collected before
				l.c.report(t.Context(), judge(l.c.electorate(), sums), 0, 2, true)
			}
			if got := l.alarms(); !slices.Equal(got, []uint64{2}) {
				t.Errorf("%s: alarms of %v", order, got)
			}
			report(&requestpb.DivergenceRequest{Until: 3, Answers: []*requestpb.DivergenceAnswer{{Member: 1, Sum: 7}, {Member: 2, Sum: 8}, {Member: 3, Sum: 9}}})
			if got := l.alarms(); !slices.Equal(got, []uint64{0, 2}) {
				t.Errorf("members 1 and 3 differ, too: alarms of %v", got)
			}
		})
	}
}

// Nobody knows whether member 1 or 2 is right. Later entries then have other effects on member 2. This does not
// show that it is wrong, because member 3 may have a copy of the data of member 1.
func TestLaterEntriesDecideNothing(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		l := newLeader(t, dir)
		defer l.m.Close()
		l.ended = func(w backend.Window) map[uint64]backend.Window {
			other := w
			other.Sum++
			return map[uint64]backend.Window{2: other, 3: w}
		}
		if err := l.Propose(t.Context(), &requestpb.InternalRaftRequest{Divergence: &requestpb.DivergenceRequest{Since: 1, Until: 2}}, false); err != nil {
			t.Fatal(err)
		}
		l.run(5 * interval)
		if got := l.alarms(); !slices.Equal(got, []uint64{0}) || l.c.Agreed() == 0 {
			t.Errorf("alarms of %v; agreed up to %d", got, l.c.Agreed())
		}
	})
}

// A member waits for data while another one is down. The leader does not read all of its rows again and again.
func TestRowsAreReadOnceWithoutMajority(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		l := newLeader(t, dir)
		defer l.m.Close()
		if err := l.Propose(t.Context(), &requestpb.InternalRaftRequest{Divergence: &requestpb.DivergenceRequest{Member: 2, Until: 1}}, false); err != nil {
			t.Fatal(err)
		}
		l.peers.rows = map[uint64]uint32{2: 8}
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- l.c.RunRows(ctx) }()
		for _, x := range []struct {
			agreed uint64 // the member has applied entry 2
			want   int
		}{{0, 0}, {1, 1}, {2, 1}, {3, 2}} {
			l.c.agreed.Store(x.agreed)
			if x.agreed == 3 {
				l.peers.mu.Lock()
				l.peers.rows[3] = 7
				l.peers.mu.Unlock()
			}
			time.Sleep(time.Minute)
			synctest.Wait()
			if l.hashed != x.want {
				t.Errorf("agreement up to %d: the rows were read %d times, want %d", x.agreed, l.hashed, x.want)
			}
		}
		stop()
		if err := <-done; err != nil || l.c.Proven() != 2 {
			t.Errorf("%v; proven up to %d", err, l.c.Proven())
		}
	})
}

// No member pauses in a comparison for which a start or a repair waits.
func TestAwaitedComparisonsAreUrgent(t *testing.T) {
	for cause, urgent := range map[string]bool{"start": true, "repair": true, "interval": false} {
		dir := t.TempDir()
		synctest.Test(t, func(t *testing.T) {
			l := newLeader(t, dir)
			defer l.m.Close()
			l.peers.rows = map[uint64]uint32{2: 7, 3: 7}
			ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
			defer cancel()
			run := l.c.RunRows
			switch cause {
			case "start":
				run = l.c.Initial
			case "repair":
				must.OK(t, l.Propose(ctx, &requestpb.InternalRaftRequest{Divergence: &requestpb.DivergenceRequest{Member: 2, Until: 1}}, false))
				l.c.agreed.Store(2)
			case "interval":
				l.c.RowsInterval = time.Minute
			}
			must.OK(t, run(ctx))
			if got, want := l.peers.urgent, []bool{urgent, urgent, urgent}; !slices.Equal(got, want) {
				t.Errorf("%s: the calls are urgent: %v, want %v", cause, got, want)
			}
		})
	}
}
