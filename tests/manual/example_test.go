package manual

// This file has the Go code of docs/locks.md and docs/embedding.md.

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/embed"
)

// withDir calls f with a temporary directory, and prints its error.
func withDir(f func(ctx context.Context, dir string) error) {
	dir, err := os.MkdirTemp("", "manual")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if err := f(ctx, dir); err != nil {
		fmt.Println(err)
	}
}

// withNode calls f with a new member, and prints its error.
func withNode(f func(ctx context.Context, node *embed.Node, c *client.Client) error) {
	withDir(func(ctx context.Context, dir string) error {
		node, err := embed.Start(ctx, embed.NewTestConfig(dir))
		if err != nil {
			return err
		}
		defer node.Close()
		return f(ctx, node, node.Client())
	})
}

func Example_withLock() {
	withNode(func(ctx context.Context, _ *embed.Node, c *client.Client) error {
		err := concurrency.WithLock(ctx, c, "jobs/nightly", func(ctx context.Context) error {
			// Holds is false if the lock is lost. Other resources need concurrency.Token(ctx).
			r, err := c.Txn(ctx).If(concurrency.Holds(ctx)).Then(client.OpPut("report", "done")).Commit()
			if err != nil {
				return err
			}
			fmt.Println("written under the lock:", r.Succeeded)
			return nil
		})
		return err
	})
	// Output: written under the lock: true
}

func Example_lead() {
	withNode(func(ctx context.Context, _ *embed.Node, c *client.Client) error {
		schedule := func(ctx context.Context) error { // the leader observes itself
			ctx, stop := context.WithCancelCause(ctx)
			use := func(address string) { stop(errors.New("the leader is " + address)) }
			defer stop(nil)
			for l, err := range concurrency.Observe(ctx, c, "scheduler").All() {
				if err != nil {
					return err
				}
				if l.Change != concurrency.Vacant {
					use(l.Leader.Value)
				}
			}
			return nil
		}
		err := concurrency.Lead(ctx, c, "scheduler", "10.0.1.1:8080", func(ctx context.Context) error {
			return schedule(ctx) // must return when ctx ends
		})
		return err
	})
	// Output: the leader is 10.0.1.1:8080
}

func Example_session() {
	work := func(ctx context.Context, token int64) error {
		fmt.Println("token", token)
		return ctx.Err()
	}
	withNode(func(ctx context.Context, _ *embed.Node, c *client.Client) error {
		s, err := concurrency.NewSession(ctx, c, concurrency.WithTTL(30*time.Second))
		if err != nil {
			return err
		}
		defer s.Close() // releases all locks of the session
		m := concurrency.NewMutex(s, "jobs/nightly")
		if err := m.Lock(ctx); err != nil { // TryLock returns ErrLocked instead of waiting
			return err
		}
		held, done := m.WhileHeld(ctx) // ends when the lock is lost
		defer done()
		err = work(held, m.FencingToken())
		return errors.Join(err, m.Unlock(ctx)) // ErrNotHeld if the lock was lost
	})
	// Output: token 2
}

func Example_kinds() {
	withNode(func(ctx context.Context, _ *embed.Node, c *client.Client) error {
		for range 4 {
			s, err := concurrency.NewSession(ctx, c, concurrency.WithTTL(time.Minute))
			if err != nil {
				return err
			}
			defer s.Close()
			uploads := concurrency.NewSemaphore(s, "uploads", 3)
			printer := concurrency.NewSemaphore(s, "printer", 1, concurrency.WithLockDelay(5*time.Second))
			table := concurrency.NewRWMutex(s, "table").Reader() // Writer() waits for all earlier readers
			fmt.Println(uploads.TryLock(ctx) == nil, printer.TryLock(ctx) == nil, table.TryLock(ctx) == nil)
		}
		return nil
	})
	// Output:
	// true true true
	// true false true
	// true false true
	// false false true
}

func Example_etcdClient() {
	withNode(func(ctx context.Context, node *embed.Node, c *client.Client) error {
		if _, err := c.Put(ctx, "greeting", "hello"); err != nil {
			return err
		}
		etcd, err := clientv3.New(clientv3.Config{
			Endpoints:   []string{"node"}, // any name
			DialOptions: []grpc.DialOption{grpc.WithContextDialer(node.Dialer())},
		})
		if err != nil {
			return err
		}
		defer etcd.Close()
		r, err := etcd.Get(ctx, "greeting")
		if err == nil {
			fmt.Printf("%s\n", r.Kvs[0].Value)
		}
		return err
	})
	// Output: hello
}

func TestGreeting(t *testing.T) {
	node, err := embed.Start(t.Context(), embed.NewTestConfig(t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	if _, err := node.Client().Put(t.Context(), "greeting", "hello"); err != nil {
		t.Error(err)
	}
}
