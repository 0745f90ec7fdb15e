package mirror_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"pgregory.net/rapid"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/mirror"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(testnode.ForExamples(m, &endpoints)) }

// pair is a source and a cluster for the copy.
type pair struct {
	ctx      context.Context
	from, to *embed.Node
}

func newPair(t *testing.T) *pair {
	p := &pair{from: testnode.Start(t), to: testnode.Start(t)}
	p.ctx = testnode.Context(t)
	return p
}

func (p *pair) put(t testing.TB, n *embed.Node, kvs ...string) {
	t.Helper()
	for _, kv := range kvs {
		k, v, _ := strings.Cut(kv, "=")
		_, err := n.Client().Put(p.ctx, k, v)
		must.OK(t, err)
	}
}

func (p *pair) del(t testing.TB, n *embed.Node, key string, opts ...client.DeleteOption) {
	t.Helper()
	_, err := n.Client().Delete(p.ctx, key, opts...)
	must.OK(t, err)
}

// watch collects the events of the copy from now on.
func (p *pair) watch(t testing.TB, key string, opts ...client.WatchOption) *client.Watcher {
	t.Helper()
	w := p.to.Client().Watch(p.ctx, key, append(opts, client.WithCreatedNotify())...)
	_, err := w.Next(p.ctx)
	must.OK(t, err)
	return w
}

// read returns all keys below a prefix, without the prefix.
func (p *pair) read(t testing.TB, n *embed.Node, prefix string) map[string]string {
	t.Helper()
	r, err := n.Client().Get(p.ctx, prefix, client.WithPrefix())
	must.OK(t, err)
	m := map[string]string{}
	for _, kv := range r.Kvs {
		m[strings.TrimPrefix(string(kv.Key), prefix)] = string(kv.Value)
	}
	return m
}

// run runs a mirror until the copy equals the source, and stops it.
func (p *pair) run(t testing.TB, m *mirror.Mirror, source, dest string) {
	t.Helper()
	ctx, cancel := context.WithCancel(p.ctx)
	ended := make(chan error, 1)
	go func() { ended <- m.Run(ctx) }()
	p.equal(t, source, dest)
	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Fatalf("run ended with %v", err)
	}
}

// equal waits until the copy equals the current source.
func (p *pair) equal(t testing.TB, source, dest string) {
	t.Helper()
	w := p.to.Client().Watch(p.ctx, "", client.WithPrefix(), client.WithCreatedNotify())
	defer w.Close()
	want := p.read(t, p.from, source)
	for {
		_, err := w.Next(p.ctx)
		got := p.read(t, p.to, dest)
		if err != nil {
			t.Fatalf("%v: the copy has %v, want %v", err, slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(want)))
		}
		if maps.Equal(got, want) {
			return
		}
	}
}

func TestMirror(t *testing.T) {
	p := newPair(t)
	p.put(t, p.from, "src/a=1", "src/b=2", "srcx=no", "other=no")
	p.put(t, p.to, "dst/b=2", "dst/c=too much", "dsty=stays", "dst.=stays")
	before, err := p.to.Client().Get(p.ctx, "dst/b")
	must.OK(t, err)
	m := mirror.New(p.from.Client(), p.to.Client(), mirror.Keys("src/"), mirror.Into("dst/"), mirror.DeleteExtra())
	ctx, cancel := context.WithCancel(p.ctx)
	ended := make(chan error, 1)
	go func() { ended <- m.Run(ctx) }()
	p.equal(t, "src/", "dst/")
	after, err := p.to.Client().Get(p.ctx, "dst/b")
	must.OK(t, err)
	if after.Kvs[0].ModRevision != before.Kvs[0].ModRevision {
		t.Error("what was right was written again")
	}
	p.put(t, p.from, "src/a=3", "src/=empty name", "src/z=9")
	p.del(t, p.from, "src/b")
	p.equal(t, "src/", "dst/")

	// A lease ends.
	l, err := p.from.Client().Grant(p.ctx, 60)
	must.OK(t, err)
	_, err = p.from.Client().Put(p.ctx, "src/leased", "x", client.WithLease(client.LeaseID(l.ID)))
	must.OK(t, err)
	p.equal(t, "src/", "dst/")
	_, err = p.from.Client().Revoke(p.ctx, client.LeaseID(l.ID))
	must.OK(t, err)
	p.equal(t, "src/", "dst/")
	if err := m.Run(p.ctx); err == nil {
		t.Error("two runs at once")
	}
	// The counters are updated after the response, which may be after the copy has changed.
	for m.Stats().Deletes < 3 && p.ctx.Err() == nil {
		<-time.After(time.Millisecond)
	}
	cancel()
	<-ended
	if s := m.Stats(); s.Puts != 5 || s.Deletes != 3 || s.Compared != 1 || s.Revision == 0 {
		t.Errorf("stats %+v", s)
	}
	if got := p.read(t, p.to, "dst"); got["y"] != "stays" || got["."] != "stays" {
		t.Errorf("beside the copy: %v", got)
	}
}

// Changes while no mirror runs are copied later, with and without a progress record, and with and
// without a compaction.
func TestResume(t *testing.T) {
	for _, key := range []string{"", "note", "dst/note"} {
		for _, compacted := range []bool{false, true} {
			t.Run(fmt.Sprintf("note %q compacted %v", key, compacted), func(t *testing.T) {
				p := newPair(t)
				mirrored := func() *mirror.Mirror {
					opts := []mirror.Option{mirror.Keys("src/"), mirror.Into("dst/"), mirror.Progress(key)}
					if key == "" { // nothing shows that the keys of the copy are from an earlier mirror
						opts = append(opts, mirror.DeleteExtra())
					}
					return mirror.New(p.from.Client(), p.to.Client(), opts...)
				}
				equal := func(m *mirror.Mirror) {
					t.Helper()
					ctx, cancel := context.WithCancel(p.ctx)
					ended := make(chan error, 1)
					go func() { ended <- m.Run(ctx) }()
					want := p.read(t, p.from, "src/")
					w := p.to.Client().Watch(p.ctx, "", client.WithPrefix(), client.WithCreatedNotify())
					defer w.Close()
					for {
						_, err := w.Next(p.ctx)
						must.OK(t, err)
						got := p.read(t, p.to, "dst/")
						delete(got, "note")
						if maps.Equal(got, want) {
							break
						}
					}
					cancel()
					<-ended
				}
				p.put(t, p.from, "src/a=1", "src/b=1", "src/c=1")
				equal(mirrored())
				p.del(t, p.from, "src/b")
				p.put(t, p.from, "src/c=2", "src/d=2")
				if compacted {
					r, err := p.from.Client().Get(p.ctx, "x")
					must.OK(t, err)
					_, err = p.from.Client().Compact(p.ctx, r.Header.Revision)
					must.OK(t, err)
				}
				m := mirrored()
				equal(m)
				want := int64(1)
				if key != "" && !compacted {
					want = 0
				}
				if got := m.Stats().Compared; got != want {
					t.Errorf("compared %d times, want %d", got, want)
				}
			})
		}
	}
}

func TestKeepExtra(t *testing.T) {
	p := newPair(t)
	p.put(t, p.to, "d/extra=stays", "d/a=0")
	p.put(t, p.from, "s/a=1")
	m := mirror.New(p.from.Client(), p.to.Client(), mirror.Keys("s/"), mirror.Into("d/"), mirror.KeepExtra())
	ctx, cancel := context.WithCancel(p.ctx)
	w := p.watch(t, "d/a")
	defer w.Close()
	ended := make(chan error, 1)
	go func() { ended <- m.Run(ctx) }()
	_, err := w.Next(p.ctx)
	must.OK(t, err)
	p.del(t, p.from, "s/a") // deletes that the mirror receives are applied
	_, err = w.Next(p.ctx)
	must.OK(t, err)
	cancel()
	<-ended
	if got := p.read(t, p.to, "d/"); !maps.Equal(got, map[string]string{"extra": "stays"}) {
		t.Errorf("the copy has %v", got)
	}
}

// A mirror reports that deletes may be missing when it finds a compaction of events that it has not
// read, and only then.
func TestMissed(t *testing.T) {
	p := newPair(t)
	missed := make(chan int64, 1)
	run := func(last string, progress string) int64 {
		t.Helper()
		m := mirror.New(p.from.Client(), p.to.Client(), mirror.Into("d/"), mirror.Keys("s/"), mirror.Progress(progress), mirror.KeepExtra(),
			mirror.OnMissed(func(since int64) { missed <- since }))
		w := p.watch(t, "d/"+last)
		defer w.Close()
		ctx, cancel := context.WithCancel(p.ctx)
		ended := make(chan error, 1)
		go func() { ended <- m.Run(ctx) }()
		p.put(t, p.from, "s/"+last+"=")
		_, err := w.Next(p.ctx)
		must.OK(t, err)
		cancel()
		<-ended
		return m.Stats().Revision
	}
	p.put(t, p.from, "s/a=", "s/b=")
	run("1", "note")
	p.del(t, p.from, "s/a")
	until := run("2", "note")
	if len(missed) > 0 || until == 0 {
		t.Fatal("told of deletions that it has seen")
	}
	p.del(t, p.from, "s/b")
	r, err := p.from.Client().Put(p.ctx, "x", "")
	must.OK(t, err)
	_, err = p.from.Client().Compact(p.ctx, r.Header.Revision)
	must.OK(t, err)
	run("3", "note")
	select {
	case since := <-missed:
		if since < until || since >= r.Header.Revision-1 {
			t.Errorf("deletions are missing since %d, told %d", until, since)
		}
	default:
		t.Error("was not told of a deletion that is missing")
	}
	if got := p.read(t, p.to, "d/"); !maps.Equal(got, map[string]string{"b": "", "1": "", "2": "", "3": ""}) {
		t.Errorf("the copy has %v", got)
	}
	if run("4", "another"); len(missed) > 0 {
		t.Error("a first run was told of deletions")
	}
}

// With From, a mirror does not compare.
func TestFrom(t *testing.T) {
	p := newPair(t)
	p.put(t, p.from, "s/a=1")
	r, err := p.from.Client().Put(p.ctx, "s/b", "1")
	must.OK(t, err)
	m := mirror.New(p.from.Client(), p.to.Client(), mirror.Keys("s/"), mirror.From(r.Header.Revision))
	w := p.watch(t, "s/b")
	defer w.Close()
	ctx, cancel := context.WithCancel(p.ctx)
	ended := make(chan error, 1)
	go func() { ended <- m.Run(ctx) }()
	_, err = w.Next(p.ctx)
	must.OK(t, err)
	cancel()
	<-ended
	if got := p.read(t, p.to, ""); !maps.Equal(got, map[string]string{"s/b": "1"}) || m.Stats().Compared != 0 {
		t.Errorf("the copy has %v", got)
	}
}

// A revision is written in one transaction if it fits, and in several if it does not.
func TestAtomic(t *testing.T) {
	p := newPair(t)
	m := mirror.New(p.from.Client(), p.to.Client(), mirror.Progress("\xffnote"), mirror.MaxOps(9))
	write := func(n, v int) {
		var ops []client.Op
		for i := range n {
			ops = append(ops, client.OpPut(fmt.Sprintf("k%02d", i), fmt.Sprint(v)))
		}
		_, err := p.from.Client().Txn(p.ctx).Then(ops...).Commit()
		must.OK(t, err)
	}
	write(8, 0)
	ctx, cancel := context.WithCancel(p.ctx)
	ended := make(chan error, 1)
	w := p.watch(t, "k", client.WithPrefix())
	defer w.Close()
	go func() { ended <- m.Run(ctx) }()
	for v := range 5 {
		write(8, v+1)
	}
	last := map[string]string{}
	for last["k00"] != "5" {
		r, err := w.Next(p.ctx)
		must.OK(t, err)
		for i, e := range r.Events {
			last[string(e.Kv.Key)] = string(e.Kv.Value)
			if i+1 < len(r.Events) && r.Events[i+1].Kv.ModRevision == e.Kv.ModRevision {
				continue
			}
			for k := range 8 {
				if v := last[fmt.Sprintf("k%02d", k)]; v != last["k00"] {
					t.Fatalf("a revision was split: %v", last)
				}
			}
		}
	}
	write(30, 6)
	for len(last) < 30 {
		r, err := w.Next(p.ctx)
		must.OK(t, err)
		for _, e := range r.Events {
			last[string(e.Kv.Key)] = string(e.Kv.Value)
		}
	}
	cancel()
	<-ended
}

// losing is a connection that loses the responses to some transactions.
type losing struct {
	grpc.ClientConnInterface
	mu   sync.Mutex
	n    int
	then func()
}

func (l *losing) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	err := l.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
	l.mu.Lock()
	defer l.mu.Unlock()
	if method != "/etcdserverpb.KV/Txn" || err != nil {
		return err
	}
	if l.n++; l.n%2 == 0 {
		return nil
	}
	if l.then != nil {
		l.then()
	}
	return status.Error(codes.Unavailable, "the reply was lost")
}

func TestLostReplies(t *testing.T) {
	for _, key := range []string{"", "note"} {
		p := newPair(t)
		to, err := client.NewFromConn(&losing{ClientConnInterface: p.to.Conn()})
		must.OK(t, err)
		m := mirror.New(p.from.Client(), to, mirror.Keys("s/"), mirror.Progress(key), mirror.MaxOps(3))
		p.put(t, p.from, "s/a=1", "s/b=1", "s/c=1", "s/d=1", "s/e=1")
		ctx, cancel := context.WithCancel(p.ctx)
		ended := make(chan error, 1)
		go func() { ended <- m.Run(ctx) }()
		p.equal(t, "s/", "s/")
		for i := range 10 {
			p.put(t, p.from, fmt.Sprintf("s/a=%d", i))
			p.del(t, p.from, "s/b")
		}
		p.equal(t, "s/", "s/")
		cancel()
		<-ended
		must.OK(t, to.Close())
	}
}

// compacting is a connection whose cluster compacts the history that the first reads of many keys
// need, just before they begin.
type compacting struct {
	grpc.ClientConnInterface
	left    atomic.Int32
	compact func()
}

func (c *compacting) NewStream(ctx context.Context, d *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	if method == services.KV_RangeStream_FullMethodName && c.left.Add(-1) >= 0 {
		c.compact()
	}
	return c.ClientConnInterface.NewStream(ctx, d, method, opts...)
}

// If a side compacts the history that the mirror compares, the mirror compares again.
func TestCompactedWhileComparing(t *testing.T) {
	for _, side := range []string{"source", "copy"} {
		t.Run(side, func(t *testing.T) {
			p := newPair(t)
			p.put(t, p.from, "s/a=1", "s/b=1")
			p.put(t, p.to, "s/a=0", "s/extra=1")
			clients := map[string]*client.Client{"source": p.from.Client(), "copy": p.to.Client()}
			node := map[string]*embed.Node{"source": p.from, "copy": p.to}[side]
			conn := &compacting{ClientConnInterface: node.Conn()}
			conn.left.Store(2)
			conn.compact = func() {
				r, err := node.Client().Put(p.ctx, "other", "")
				if err == nil {
					_, err = node.Client().Compact(p.ctx, r.Header.Revision)
				}
				if err != nil {
					t.Error(err)
				}
			}
			c, err := client.NewFromConn(conn)
			must.OK(t, err)
			defer c.Close() // always returns nil
			clients[side] = c
			m := mirror.New(clients["source"], clients["copy"], mirror.Keys("s/"), mirror.DeleteExtra())
			p.run(t, m, "s/", "s/")
			if n := m.Stats().Compared; n != 3 {
				t.Errorf("compared %d times, want 3", n)
			}
		})
	}
}

// The mirror copies values and revisions that nearly fill a request, although its own requests are
// longer. If a value leaves no room at all, the error names its key.
func TestLargeRequests(t *testing.T) {
	testenv.SkipLong(t)
	p := newPair(t)
	// On a busy machine, the race detector needs more than the usual minute for these requests.
	var stop context.CancelFunc
	p.ctx, stop = context.WithTimeout(t.Context(), 10*time.Minute)
	defer stop()
	// largest returns the largest size of a revision that the source accepts.
	largest := func(ops func(size int) []client.Op) int {
		t.Helper()
		n := sort.Search(4<<20, func(size int) bool {
			_, err := p.from.Client().Txn(p.ctx).Then(ops(size)...).Commit()
			return err != nil
		})
		if n < 1<<20 || n == 4<<20 {
			t.Fatalf("the source refused %d bytes", n)
		}
		return n - 1
	}
	one := func(size int) []client.Op { return []client.Op{client.OpPut("s/one", strings.Repeat("x", size))} }
	limit := largest(one)
	_, err := p.from.Client().Txn(p.ctx).Then(one(limit - 100)...).Commit()
	must.OK(t, err)
	largest(func(size int) []client.Op {
		return []client.Op{client.OpPut("s/a", strings.Repeat("x", size/2)), client.OpPut("s/b", strings.Repeat("x", size/2)), client.OpDelete("s/c")}
	})
	for _, key := range []string{"", "note"} {
		m := mirror.New(p.from.Client(), p.to.Client(), mirror.Keys("s/"), mirror.Progress(key))
		ctx, cancel := context.WithCancel(p.ctx)
		ended := make(chan error, 1)
		go func() { ended <- m.Run(ctx) }()
		for !maps.Equal(p.read(t, p.from, "s/"), p.read(t, p.to, "s/")) {
			select {
			case err := <-ended:
				t.Fatalf("progress %q: %v", key, err)
			case <-time.After(10 * time.Millisecond):
			}
		}
		cancel()
		<-ended
		p.del(t, p.to, "", client.WithPrefix())
	}
	_, err = p.from.Client().Txn(p.ctx).Then(one(limit)...).Commit()
	must.OK(t, err)
	err = mirror.New(p.from.Client(), p.to.Client(), mirror.Keys("s/")).Run(p.ctx)
	if !errors.Is(err, errs.ErrRequestTooLarge) || !strings.Contains(err.Error(), `"s/one"`) {
		t.Errorf("without any room: %v", err)
	}
}

func TestSuperseded(t *testing.T) {
	p := newPair(t)
	mirrored := func() *mirror.Mirror {
		return mirror.New(p.from.Client(), p.to.Client(), mirror.Keys("s/"), mirror.Progress("note"))
	}
	ctx, cancel := context.WithCancel(p.ctx)
	p.put(t, p.from, "s/a=1")
	first, second := make(chan error, 1), make(chan error, 1)
	go func() { first <- mirrored().Run(p.ctx) }()
	p.equal(t, "s/", "s/")
	p.put(t, p.from, "s/b=1")
	p.equal(t, "s/", "s/")
	note := p.read(t, p.to, "note")[""]
	w := p.watch(t, "note")
	defer w.Close()
	go func() { second <- mirrored().Run(ctx) }()
	_, err := w.Next(p.ctx) // the second mirror has replaced the record of the first
	must.OK(t, err)
	if p.read(t, p.to, "note")[""] == note {
		t.Fatal("the note is the same")
	}
	p.put(t, p.from, "s/c=1")
	p.equal(t, "s/", "s/")
	if err := <-first; !errors.Is(err, mirror.ErrSuperseded) {
		t.Errorf("the first ended with %v", err)
	}
	cancel()
	<-second

	p.put(t, p.to, "note=scribble")
	if err := mirrored().Run(p.ctx); err == nil || !strings.Contains(err.Error(), "note") {
		t.Errorf("with another's key as note: %v", err)
	}
	for _, prefixes := range [][2]string{{"a/", "a/b/"}, {"a/b/", "a/"}, {"", "a/"}, {"a/", "a/"}} {
		m := mirror.New(p.from.Client(), p.from.Client(), mirror.Keys(prefixes[0]), mirror.Into(prefixes[1]))
		if err := m.Run(p.ctx); err == nil || !strings.Contains(err.Error(), "overlap") {
			t.Errorf("%q into %q: %v", prefixes[0], prefixes[1], err)
		}
	}
}

// After any changes on both sides, between and during runs, the copy equals the source.
func TestBecomesEqual(t *testing.T) {
	p := newPair(t)
	rapid.Check(t, func(rt *rapid.T) {
		m := func() *mirror.Mirror {
			opts := []mirror.Option{mirror.Keys("s/"), mirror.Into("d/"), mirror.DeleteExtra()}
			if rapid.Bool().Draw(rt, "without record") {
				opts = append(opts, mirror.WithoutRecord())
			}
			return mirror.New(p.from.Client(), p.to.Client(), append(opts,
				mirror.Progress(rapid.SampledFrom([]string{"", "note"}).Draw(rt, "note")), mirror.MaxOps(rapid.IntRange(2, 8).Draw(rt, "ops")))...)
		}
		name := rapid.StringMatching(`[a-c]{1,2}`)
		for range rapid.IntRange(1, 3).Draw(rt, "runs") {
			foreign := rapid.Bool().Draw(rt, "somebody else writes to the copy")
			for range rapid.IntRange(0, 8).Draw(rt, "changes") {
				k := name.Draw(rt, "key")
				if rapid.Bool().Draw(rt, "delete") {
					p.del(t, p.from, "s/"+k, client.WithPrefix())
				} else {
					p.put(t, p.from, "s/"+k+"="+k)
				}
			}
			if foreign { // a mirror that only follows does not receive this change
				p.put(t, p.to, "d/"+name.Draw(rt, "foreign")+"=x")
				p.del(t, p.to, "note")
			}
			p.run(t, m(), "s/", "d/")
		}
		if m := p.read(t, p.to, ""); m["note"] == "" {
			p.put(t, p.to, "d/left=") // the next check starts with an extra key and without a record
		}
	})
}
