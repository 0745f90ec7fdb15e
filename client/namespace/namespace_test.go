package namespace_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"pgregory.net/rapid"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/namespace"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/pkg/advice"
	"github.com/coordd/coordd/protocol/errcode"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(testnode.ForExamples(m, &endpoints)) }

// both runs a test for each of the two ways to create a client in a namespace. The test also gets a
// client without a namespace.
func both(t *testing.T, prefix string, test func(t *testing.T, ctx context.Context, in, all *client.Client)) {
	for _, way := range []string{"conn", "option"} {
		t.Run(way, func(t *testing.T) {
			n := testnode.Start(t)
			ctx := testnode.Context(t)
			var in *client.Client
			var err error
			if way == "conn" {
				in, err = client.NewFromConn(namespace.Conn(n.Conn(), prefix))
			} else {
				dial := n.Dialer()
				in, err = client.New([]string{"node:1"}, namespace.Option(prefix), client.WithGRPC(grpc.WithContextDialer(dial)))
			}
			must.OK(t, err)
			defer in.Close()
			test(t, ctx, in, n.Client())
		})
	}
}

func keys(t testing.TB, ctx context.Context, c *client.Client, key string, opts ...client.GetOption) string {
	t.Helper()
	r, err := c.Get(ctx, key, opts...)
	must.OK(t, err)
	var list []string
	for _, kv := range r.Kvs {
		list = append(list, string(kv.Key)+"="+string(kv.Value))
	}
	return strings.Join(list, " ")
}

func want(t testing.TB, what, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("%s: %q, want %q", what, got, want)
	}
}

func TestNamespace(t *testing.T) {
	both(t, "app/", func(t *testing.T, ctx context.Context, in, all *client.Client) {
		for _, k := range []string{"app", "app.", "app0", "zoo", "k"} { // outside of the namespace
			_, err := all.Put(ctx, k, "out")
			must.OK(t, err)
		}
		w := in.Watch(ctx, "", client.WithPrefix(), client.WithPrevKV(), client.WithRev(1))
		defer w.Close()
		for _, k := range []string{"a", "b", "c"} {
			_, err := in.Put(ctx, k, k+k)
			must.OK(t, err)
		}
		want(t, "stored", keys(t, ctx, all, "app/", client.WithPrefix()), "app/a=aa app/b=bb app/c=cc")
		want(t, "one", keys(t, ctx, in, "b"), "b=bb")
		want(t, "outside", keys(t, ctx, in, "zoo"), "")
		want(t, "all", keys(t, ctx, in, "", client.WithPrefix()), "a=aa b=bb c=cc")
		want(t, "from", keys(t, ctx, in, "b", client.WithFromKey()), "b=bb c=cc")
		want(t, "from the first", keys(t, ctx, in, "", client.WithFromKey()), "a=aa b=bb c=cc")
		want(t, "range", keys(t, ctx, in, "a", client.WithRange("c")), "a=aa b=bb")
		scan, err := in.Scan(ctx, "", client.WithPrefix())
		must.OK(t, err)
		scanned := ""
		for kv, err := range scan.All() {
			must.OK(t, err)
			scanned += string(kv.Key)
		}
		want(t, "scan", scanned, "abc")

		put, err := in.Put(ctx, "a", "2", client.WithPrevKV())
		must.OK(t, err)
		want(t, "before put", string(put.PrevKv.Key), "a")
		del, err := in.Delete(ctx, "b", client.WithFromKey(), client.WithPrevKV())
		must.OK(t, err)
		want(t, "deleted", fmt.Sprint(del.Deleted, string(del.PrevKvs[1].Key)), "2c")
		want(t, "rest", keys(t, ctx, all, "", client.WithPrefix()), "app=out app.=out app/a=2 app0=out k=out zoo=out")

		var seen []string
		for len(seen) < 6 {
			r, err := w.Next(ctx)
			must.OK(t, err)
			for _, e := range r.Events {
				seen = append(seen, string(e.Kv.Key)+string(e.PrevKv.GetKey()))
			}
		}
		want(t, "watch", fmt.Sprint(seen), "[a b c aa bb cc]")
		_, err = in.Put(ctx, "", "x")
		if !errors.Is(err, errs.ErrEmptyKey) {
			t.Errorf("empty key: %v", err)
		}
	})
}

func TestTransactions(t *testing.T) {
	both(t, "app/", func(t *testing.T, ctx context.Context, in, all *client.Client) {
		_, err := all.Put(ctx, "a", "out")
		must.OK(t, err)
		_, err = in.Put(ctx, "z", "0")
		must.OK(t, err)
		r, err := in.Txn(ctx).If(client.KeyMissing("a"), client.CreateRevision("a", client.WithRange("y")).Equal(0),
			client.Value("b", client.WithFromKey()).Equal("0")).Then(
			client.OpPut("a", "1"), client.OpGet("", client.WithPrefix()),
			client.OpTxn([]client.Cmp{client.KeyMissing("a")}, []client.Op{client.OpPut("b", "2"), client.OpGet("b"),
				client.OpDelete("y", client.WithFromKey(), client.WithPrevKV())}, nil),
		).Commit()
		must.OK(t, err)
		if !r.Succeeded || !r.Responses[2].GetResponseTxn().GetSucceeded() {
			t.Fatalf("conditions saw keys outside: %v", r)
		}
		inner := r.Responses[2].GetResponseTxn().Responses
		want(t, "get", string(r.Responses[1].GetResponseRange().Kvs[1].Key), "z")
		want(t, "inner get", string(inner[1].GetResponseRange().Kvs[0].Key), "b")
		want(t, "inner delete", string(inner[2].GetResponseDeleteRange().PrevKvs[0].Key), "z")
		want(t, "rest", keys(t, ctx, all, "", client.WithPrefix()), "a=out app/a=1 app/b=2")
	})
}

func TestLeases(t *testing.T) {
	both(t, "app/", func(t *testing.T, ctx context.Context, in, all *client.Client) {
		l, err := in.Grant(ctx, 60)
		must.OK(t, err)
		id := client.LeaseID(l.ID)
		for _, c := range []*client.Client{in, all} {
			_, err := c.Put(ctx, "k", "v", client.WithLease(id))
			must.OK(t, err)
		}
		r, err := in.TimeToLive(ctx, id, client.WithAttachedKeys())
		must.OK(t, err)
		want(t, "keys of the lease", fmt.Sprintf("%s", r.Keys), "[k]")

		// Packages that use the client stay in the namespace, too.
		s, err := concurrency.NewSession(ctx, in)
		must.OK(t, err)
		defer s.Close()
		for _, m := range []interface {
			Lock(context.Context) error
			Unlock(context.Context) error
			Key() string
		}{concurrency.NewMutex(s, "m"), concurrency.NewSemaphore(s, "m", 1)} {
			must.OK(t, m.Lock(ctx))
			want(t, "lock", keys(t, ctx, all, "", client.WithPrefix()), "app/k=v app/"+m.Key()+"= k=v")
			must.OK(t, m.Unlock(ctx))
			want(t, "after the lock", keys(t, ctx, all, "", client.WithPrefix()), "app/k=v k=v")
		}
	})
}

func TestRefused(t *testing.T) {
	n := testnode.Start(t)
	err := namespace.Conn(n.Conn(), "app/").Invoke(context.Background(), "/other.Service/Get", new(rpcpb.RangeRequest), new(rpcpb.RangeResponse))
	if status.Code(err) != codes.Unimplemented || errcode.Of(err) != string(advice.NotInNamespace) {
		t.Errorf("a service that is not known: %v", err)
	}
}

// A client in a namespace behaves as if it had its own store, and keys outside do not change. The
// prefixes include one that ends with the byte 0xff and a nested one.
func TestLikeOwnStore(t *testing.T) {
	n := testnode.Start(t)
	own := testnode.Start(t)
	ctx := context.Background()
	all := n.Client()
	around := map[string]string{}
	for _, k := range []string{"a", "a\xff", "b", "p", "p.", "p0", "o\xff\xff", "q", "\xfe", "\x00"} {
		_, err := all.Put(ctx, k, "out")
		must.OK(t, err)
		around[k] = "out"
	}
	rapid.Check(t, func(rt *rapid.T) {
		prefix := rapid.SampledFrom([]string{"p/", "p\xff", "\xff\xff", "p/q/"}).Draw(rt, "prefix")
		conn := namespace.Conn(n.Conn(), prefix)
		if prefix == "p/q/" {
			conn = namespace.Conn(namespace.Conn(n.Conn(), "p/"), "q/")
		}
		in, err := client.NewFromConn(conn)
		must.OK(t, err)
		defer in.Close()
		defer func() {
			_, err := in.Delete(ctx, "", client.WithPrefix())
			must.OK(t, err)
			_, err = own.Client().Delete(ctx, "", client.WithPrefix())
			must.OK(t, err)
			r, err := all.Get(ctx, "", client.WithPrefix())
			must.OK(t, err)
			rest := map[string]string{}
			for _, kv := range r.Kvs {
				rest[string(kv.Key)] = string(kv.Value)
			}
			if !maps.Equal(rest, around) {
				rt.Fatalf("left outside: %q", slices.Sorted(maps.Keys(rest)))
			}
		}()
		key := rapid.SampledFrom([]string{"a", "b", "b\xff", "\x00", "\xff", "\xff\xff", "p/"})
		for range rapid.IntRange(1, 12).Draw(rt, "steps") {
			k, e := key.Draw(rt, "key"), key.Draw(rt, "end")
			span := rapid.SampledFrom([]client.KeysOption{client.WithPrefix(), client.WithFromKey(), client.WithRange(e)}).Draw(rt, "span")
			which := rapid.IntRange(0, 2).Draw(rt, "what to do")
			got := make([]string, 2)
			for i, c := range []*client.Client{in, own.Client()} {
				switch which {
				case 0:
					_, err := c.Put(ctx, k, e)
					must.OK(t, err)
				case 1:
					r, err := c.Delete(ctx, k, span)
					must.OK(t, err)
					got[i] = fmt.Sprint(r.Deleted)
				}
				got[i] += keys(t, ctx, c, k, span) + "|" + keys(t, ctx, c, "", client.WithPrefix())
			}
			if got[0] != got[1] {
				rt.Fatalf("in the namespace %q, in a store of its own %q", got[0], got[1])
			}
		}
	})
}
