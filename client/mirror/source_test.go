package mirror_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/mirror"
	"github.com/coordd/coordd/client/namespace"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
)

// clientOf returns a client of a connection that ends with the test.
func clientOf(t *testing.T, conn grpc.ClientConnInterface) *client.Client {
	c, err := client.NewFromConn(conn)
	must.OK(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// twin starts a new cluster. All twins have the same id.
func twin(t *testing.T) *embed.Node {
	n, err := embed.Start(testnode.Context(t), embed.NewTestConfig(t.TempDir()))
	must.OK(t, err)
	t.Cleanup(func() { _ = n.Close() })
	return n
}

// start runs a mirror until the test ends, and returns the result of the run.
func (p *pair) start(t *testing.T, m *mirror.Mirror) <-chan error {
	ctx, cancel := context.WithCancel(p.ctx)
	ended := make(chan error, 1)
	go func() {
		defer close(ended)
		ended <- m.Run(ctx)
	}()
	t.Cleanup(func() {
		cancel()
		<-ended
	})
	return ended
}

// putRecord070 writes the record of release 0.7.0 for a current copy of s/.
func (p *pair) putRecord070(t *testing.T) {
	r, err := p.from.Client().Get(p.ctx, "k")
	must.OK(t, err)
	p.put(t, p.to, fmt.Sprintf(`note={"cluster":%d,"revision":%d,"source":"s/","copy":"s/","run":"1","write":3}`,
		r.Header.ClusterId, r.Header.Revision))
}

// recorded returns a mirror of s/ with a progress record.
func (p *pair) recorded(from *client.Client, opts ...mirror.Option) *mirror.Mirror {
	return mirror.New(from, p.to.Client(), append(opts, mirror.Keys("s/"), mirror.Progress("note"))...)
}

func TestRecordWithoutOriginContinues(t *testing.T) {
	p := newPair(t)
	p.put(t, p.from, "s/a=1", "s/b=1")
	p.put(t, p.to, "s/a=1", "s/b=1")
	p.putRecord070(t)
	p.del(t, p.from, "s/a")
	m := p.recorded(p.from.Client(), mirror.KeepExtra())
	p.run(t, m, "s/", "s/")
	if n := m.Stats().Compared; n != 0 {
		t.Errorf("compared %d times", n)
	}
}

func TestSourceRebuiltBetweenRuns(t *testing.T) {
	for _, oldRecord := range []bool{false, true} {
		p := &pair{testnode.Context(t), twin(t), twin(t)}
		p.put(t, p.from, "s/a=old", "s/b=old")
		p.run(t, p.recorded(p.from.Client()), "s/", "s/")
		if oldRecord {
			p.putRecord070(t)
		}
		p.from = twin(t)
		p.put(t, p.from, "s/a=new")
		err := p.recorded(p.from.Client()).Run(p.ctx)
		if got := p.read(t, p.to, "s/"); !errors.Is(err, mirror.ErrSourceReplaced) || got["a"] != "old" || got["b"] != "old" {
			t.Fatalf("got %v, and the copy %v", err, got)
		}
		p.put(t, p.from, "x=1", "x=2", "x=3")
		if oldRecord {
			// Nothing distinguishes this source from an edited copy.
			p.awaitWarning(t, "does not match")
			if got := p.read(t, p.to, "s/"); got["a"] != "old" || got["b"] != "old" {
				t.Fatalf("the copy has %v", got)
			}
			continue
		}
		err = p.recorded(p.from.Client()).Run(p.ctx)
		if got := p.read(t, p.to, "s/"); !errors.Is(err, mirror.ErrSourceReplaced) || got["a"] != "old" || got["b"] != "old" {
			t.Fatalf("past the old revision: got %v, and the copy %v", err, got)
		}
		p.del(t, p.to, "note")
		p.run(t, p.recorded(p.from.Client(), mirror.DeleteExtra()), "s/", "s/")
	}
}

func TestRecordOfAnotherNamespace(t *testing.T) {
	p := newPair(t)
	p.put(t, p.from, "one/s/a=1", "two/s/b=2")
	p.run(t, p.recorded(clientOf(t, namespace.Conn(p.from.Conn(), "one/"))), "one/s/", "s/")
	err := p.recorded(clientOf(t, namespace.Conn(p.from.Conn(), "two/"))).Run(p.ctx)
	if !errors.Is(err, mirror.ErrSourceReplaced) {
		t.Errorf("got %v", err)
	}
	p.equal(t, "one/s/", "s/")
}

// switching is a connection whose new calls go to the node that it holds.
type switching struct{ atomic.Pointer[embed.Node] }

func (s *switching) Invoke(ctx context.Context, method string, req, resp any, opts ...grpc.CallOption) error {
	return s.Load().Conn().Invoke(ctx, method, req, resp, opts...)
}

func (s *switching) NewStream(ctx context.Context, d *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	return s.Load().Conn().NewStream(ctx, d, method, opts...)
}

func TestSourceRebuiltDuringRun(t *testing.T) {
	testenv.SkipLong(t)
	for _, behind := range []bool{false, true} {
		t.Run(fmt.Sprint("behind ", behind), func(t *testing.T) {
			t.Parallel()
			p := &pair{testnode.Context(t), twin(t), twin(t)}
			p.put(t, p.from, "s/a=old", "s/b=old")
			conn := new(switching)
			conn.Store(p.from)
			ended := p.start(t, mirror.New(clientOf(t, conn), p.to.Client(), mirror.Keys("s/")))
			p.equal(t, "s/", "s/")
			p.from = twin(t)
			if !behind {
				p.put(t, p.from, "s/a=new", "x=1", "x=2")
			}
			must.OK(t, conn.Swap(p.from).Close())
			if err := <-ended; !errors.Is(err, mirror.ErrSourceReplaced) || len(p.read(t, p.to, "s/")) != 2 {
				t.Errorf("got %v, and the copy %v", err, p.read(t, p.to, "s/"))
			}
		})
	}
}

// restoredTwin starts a twin with one key, whose early revisions are compacted, as those of a restored cluster are.
func (p *pair) restoredTwin(t *testing.T) *embed.Node {
	n := twin(t)
	p.put(t, n, "s/a=restored", "x=1", "x=2", "x=3")
	head := must.Get(n.Client().Put(p.ctx, "x", "4"))(t).Header.Revision
	must.Get(n.Client().Compact(p.ctx, head))(t)
	return n
}

func TestSourceRestoredDuringRun(t *testing.T) {
	p := &pair{testnode.Context(t), twin(t), twin(t)}
	p.put(t, p.from, "s/a=old", "s/b=old")
	conn := new(switching)
	conn.Store(p.from)
	ended := p.start(t, p.recorded(clientOf(t, conn)))
	p.equal(t, "s/", "s/")
	p.from = p.restoredTwin(t)
	must.OK(t, conn.Swap(p.from).Close())
	for _, err := range []error{<-ended, p.recorded(p.from.Client()).Run(p.ctx)} {
		if got := p.read(t, p.to, "s/"); !errors.Is(err, mirror.ErrSourceReplaced) || got["a"] != "old" || got["b"] != "old" {
			t.Errorf("got %v, and the copy %v", err, got)
		}
	}
}

func TestSourceWithAnotherID(t *testing.T) {
	p := newPair(t)
	p.put(t, p.from, "s/a=other")
	p.put(t, p.to, "s/a=old", `note={"cluster":1,"revision":1,"source":"s/","copy":"s/"}`)
	err := p.recorded(p.from.Client(), mirror.DeleteExtra()).Run(p.ctx)
	if got := p.read(t, p.to, "s/"); !errors.Is(err, mirror.ErrSourceReplaced) || got["a"] != "old" {
		t.Errorf("got %v, and the copy %v", err, got)
	}
}

func TestOverlapThroughNamespaces(t *testing.T) {
	n := testnode.Start(t)
	p := &pair{testnode.Context(t), n, n}
	shop := clientOf(t, namespace.Conn(n.Conn(), "shop/"))
	p.put(t, n, "shop/s/a=1")
	for _, full := range []string{"", "shop/", "shop/s/", "shop/s/copy/"} {
		for _, m := range []*mirror.Mirror{
			mirror.New(shop, n.Client(), mirror.Keys("s/"), mirror.Into(full)),
			mirror.New(n.Client(), shop, mirror.Keys(full), mirror.Into("s/")),
		} {
			if err := m.Run(p.ctx); !strings.Contains(err.Error(), "overlap in one cluster") {
				t.Fatalf("%q: %v", full, err)
			}
		}
	}
	if got := p.read(t, n, ""); len(got) != 1 || got["shop/s/a"] != "1" {
		t.Errorf("the cluster has %v", got)
	}
	p.run(t, mirror.New(shop, n.Client(), mirror.Keys("s/")), "shop/s/", "s/")
}

func TestCopyAroundSourceLeavesIt(t *testing.T) {
	n := testnode.Start(t)
	p := &pair{testnode.Context(t), n, n}
	p.put(t, n, "a/x=1")
	ended := p.start(t, mirror.New(n.Client(), clientOf(t, n.Conn()), mirror.Keys("a/"), mirror.Into(""), mirror.KeepExtra()))
	p.equal(t, "a/x", "x")
	p.put(t, n, "a/a/x=2")
	if err := <-ended; !strings.Contains(err.Error(), "overlap in one cluster") || p.read(t, n, "a/")["x"] != "1" {
		t.Errorf("got %v, and the source %v", err, p.read(t, n, "a/"))
	}
}

func TestProgressInSource(t *testing.T) {
	for _, prefix := range []string{"", "shop/"} {
		n := testnode.Start(t)
		p := &pair{testnode.Context(t), n, n}
		from := clientOf(t, namespace.Conn(n.Conn(), prefix))
		m := mirror.New(from, n.Client(), mirror.Keys("s/"), mirror.Into("d/"), mirror.Progress(prefix+"s/note"))
		p.start(t, m)
		for _, value := range []string{"1", "2", "3"} {
			p.put(t, n, prefix+"s/a="+value)
			for p.read(t, n, "d/")["a"] != value {
				<-time.After(time.Millisecond)
			}
		}
		if got := p.read(t, n, "d/"); len(got) != 1 || m.Stats().Puts > 3 {
			t.Errorf("the copy has %v after %+v", got, m.Stats())
		}
	}
}

// tenant enables authentication at the destination, and returns a client of the user shop, who owns shop/.
func (p *pair) tenant(t *testing.T) *client.Client {
	ok := func(_ any, err error) { must.OK(t, err) }
	users := p.to.Client().Users()
	for _, name := range []string{"root", "shop"} {
		ok(users.Add(p.ctx, name, "secret"))
		ok(users.AddRole(p.ctx, name))
		ok(users.GrantRole(p.ctx, name, name))
	}
	ok(users.Grant(p.ctx, "shop", client.PermitReadWrite, "shop/", client.WithPrefix()))
	ok(users.Enable(p.ctx))
	shop, err := client.New([]string{"node:1"}, client.WithCredentials("shop", "secret"), client.WithGRPC(grpc.WithContextDialer(p.to.Dialer())))
	must.OK(t, err)
	t.Cleanup(func() { _ = shop.Close() })
	return shop
}

// A user with rights to only the copy has the temporary record there.
func TestIntoTenant(t *testing.T) {
	p := newPair(t)
	shop := p.tenant(t)
	p.put(t, p.from, "s/a=1")
	p.run(t, mirror.New(p.from.Client(), shop, mirror.Keys("s/"), mirror.Into("shop/"), mirror.WithoutRecord()), "s/", "shop/")

	p.start(t, mirror.New(p.from.Client(), shop, mirror.Keys("s/"), mirror.Into("shop/")))
	p.put(t, p.from, "s/a=2")
	for p.read(t, p.to, "shop/")["a"] != "2" {
		<-time.After(time.Millisecond)
	}
	if records := p.read(t, p.to, "shop/\x00mirror/"); len(records) != 1 {
		t.Errorf("records: %v", records)
	}
}

// reach runs a mirror until the copy is complete up to a revision.
func (p *pair) reach(t *testing.T, m *mirror.Mirror, rev int64) {
	t.Helper()
	ended := p.start(t, m)
	for m.Stats().Revision < rev {
		select {
		case err := <-ended:
			t.Fatalf("the run ended with %v", err)
		case <-time.After(time.Millisecond):
		}
	}
}

// With From, a mirror needs no permission to read the copy.
func TestRecordWithoutOriginOfWriteOnlyUser(t *testing.T) {
	p := newPair(t)
	shop, users := p.tenant(t), p.to.Client().Users()
	must.Get(users.Grant(p.ctx, "shop", client.PermitWrite, "s/", client.WithPrefix()))(t)
	must.Get(users.Grant(p.ctx, "shop", client.PermitReadWrite, "note"))(t)
	p.put(t, p.from, "s/a=1")
	p.put(t, p.to, "s/a=1")
	p.putRecord070(t)
	last := must.Get(p.from.Client().Put(p.ctx, "s/a", "2"))(t).Header.Revision
	p.reach(t, mirror.New(p.from.Client(), shop, mirror.Keys("s/"), mirror.Progress("note"), mirror.From(2)), last)
	p.equal(t, "s/", "s/")
}

func TestRecordWithoutOriginOfFutureRevision(t *testing.T) {
	p := newPair(t)
	h := must.Get(p.from.Client().Get(p.ctx, "k"))(t).Header
	future := h.Revision + 10
	p.put(t, p.to, fmt.Sprintf(`note={"cluster":%d,"revision":%d,"source":"s/","copy":"s/"}`, h.ClusterId, future))
	p.reach(t, p.recorded(p.from.Client(), mirror.From(future+1)), future)
}

// afterRecordRead is a connection that calls a function after each read of the progress record.
type afterRecordRead struct {
	grpc.ClientConnInterface
	then func()
}

func (c *afterRecordRead) Invoke(ctx context.Context, method string, req, resp any, opts ...grpc.CallOption) error {
	if r, ok := req.(*rpcpb.RangeRequest); ok && string(r.Key) == "note" {
		defer c.then()
	}
	return c.ClientConnInterface.Invoke(ctx, method, req, resp, opts...)
}

// A mirror that replaces a running one must follow: with KeepExtra, a comparison would miss deletions.
func TestRecordWithoutOriginOfRunningMirror(t *testing.T) {
	p := newPair(t)
	p.put(t, p.from, "s/a=1", "s/b=1")
	p.put(t, p.to, "s/a=1", "s/b=1")
	p.putRecord070(t)
	before := must.Get(p.from.Client().Get(p.ctx, "k"))(t).Header.Revision
	to := &afterRecordRead{p.to.Conn(), sync.OnceFunc(func() {
		p.put(t, p.from, "s/a=2")
		p.put(t, p.to, "s/a=2")
		p.putRecord070(t)
		p.del(t, p.from, "s/b")
	})}
	p.reach(t, mirror.New(p.from.Client(), clientOf(t, to), mirror.Keys("s/"), mirror.Progress("note"), mirror.KeepExtra()), before+2)
	if got := p.read(t, p.to, "s/"); len(got) != 1 || got["a"] != "2" {
		t.Errorf("the copy has %v", got)
	}
}
