package manual

// This file has the code of docs/go.md, and that for shards, typed configuration, caches, namespaces and mirrors.

import (
	"context"
	"errors"
	"fmt"
	"log"
	"maps"
	"testing"
	"testing/synctest"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/cache"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/concurrency/group"
	"github.com/coordd/coordd/client/mirror"
	"github.com/coordd/coordd/client/namespace"
	"github.com/coordd/coordd/client/typed"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/embed/coorddtest"
)

// withEndpoints calls f with a new member that listens for clients, and prints its error.
func withEndpoints(f func(ctx context.Context, endpoints []string, c *client.Client) error) {
	withDir(func(ctx context.Context, dir string) error {
		cfg := embed.NewTestConfig(dir)
		cfg.ListenClientURLs = []string{"http://127.0.0.1:0"}
		node, err := embed.Start(ctx, cfg)
		if err != nil {
			return err
		}
		defer node.Close()
		if err := node.WaitReady(ctx); err != nil {
			return err
		}
		return f(ctx, node.ClientURLs(), node.Client())
	})
}

func TestLostLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coorddtest.Start(t, 1)
		err := concurrency.WithLock(t.Context(), cluster.Node(0).Client(), "report", func(ctx context.Context) error {
			cluster.Expire("report")
			<-ctx.Done()
			return ctx.Err()
		})
		if !errors.Is(err, concurrency.ErrLost) {
			t.Errorf("got the error %v, want ErrLost", err)
		}
	})
}

func Example_scanAndDelete() {
	withNode(func(ctx context.Context, _ *embed.Node, c *client.Client) error {
		if _, err := c.Put(ctx, "colors/sky", "blue"); err != nil {
			return err
		}
		scan, err := c.Scan(ctx, "colors/", client.WithPrefix())
		if err != nil {
			return err
		}
		for kv, err := range scan.All() {
			if err != nil {
				return err
			}
			fmt.Printf("%s = %s\n", kv.Key, kv.Value)
		}
		deleted, err := c.Delete(ctx, "colors/", client.WithPrefix())
		fmt.Println("deleted:", deleted.GetDeleted())
		return err
	})
	// Output:
	// colors/sky = blue
	// deleted: 1
}

func Example_watch() {
	withNode(func(ctx context.Context, _ *embed.Node, c *client.Client) error {
		put, err := c.Put(ctx, "colors/sky", "blue")
		if err != nil {
			return err
		}
		revision := put.Header.Revision
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		use := func(kind kvpb.Event_EventType, key, value []byte) { fmt.Printf("%s %s %s\n", kind, key, value); stop() }
		for changes, err := range c.Watch(ctx, "colors/", client.WithPrefix(), client.WithRev(revision)).All() {
			if err != nil {
				return err // after errs.ErrCompacted, read the keys again, and watch from there
			}
			for _, event := range changes.Events {
				use(event.Type, event.Kv.Key, event.Kv.Value)
			}
		}
		return nil
	})
	// Output:
	// PUT colors/sky blue
	// context canceled
}

func Example_lease() {
	withNode(func(ctx context.Context, _ *embed.Node, c *client.Client) error {
		lease, err := c.Grant(ctx, 10) // the TTL in seconds
		if err != nil {
			return err
		}
		id := client.LeaseID(lease.ID)
		keeper := c.KeepAlive(ctx, id) // renews the lease until ctx ends
		defer keeper.Close()
		if _, err := c.Put(ctx, "workers/w1", "10.0.0.7", client.WithLease(id)); err != nil {
			return err
		}
		fmt.Println("renewed for", (<-keeper.Renewed()).GetTTL(), "s")
		if _, err := c.Revoke(ctx, id); err != nil {
			return err
		}
		r, err := c.Get(ctx, "workers/w1")
		fmt.Println(len(r.GetKvs()), "keys after the revoke")
		return err
	})
	// Output:
	// renewed for 10 s
	// 0 keys after the revoke
}

func Example_transaction() {
	withNode(func(ctx context.Context, _ *embed.Node, c *client.Client) error {
		for range 2 {
			r, err := c.Txn(ctx).If(client.KeyMissing("owner")).Then(client.OpPut("owner", "ann")).Commit()
			if err != nil {
				return err
			}
			fmt.Println("created:", r.Succeeded)
		}
		return nil
	})
	// Output:
	// created: true
	// created: false
}

func Example_shards() {
	withNode(func(ctx context.Context, _ *embed.Node, c *client.Client) error {
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		consume := func(_ context.Context, shard int) error {
			if shard == 15 {
				fmt.Println("shard", shard)
				stop()
			}
			return nil
		}
		workers := group.New[string](c, "workers", func(err error) { log.Print(err) })
		err := workers.Serve(ctx, "10.0.1.1:8080", 16, func(ctx context.Context, shard int) error {
			return consume(ctx, shard) // must return when ctx ends; Holds and Token work as under a lock
		})
		return err
	})
	// Output:
	// shard 15
	// context canceled
}

func Example_typedValue() {
	withNode(func(ctx context.Context, _ *embed.Node, c *client.Client) error {
		type Config struct{ Workers int }
		config := typed.NewValue(c, "config", Config{Workers: 4}) // the value while the key is missing
		_, err := config.Update(ctx, func(cfg *Config) error {
			cfg.Workers++
			return nil
		})
		check := func(cfg Config) error {
			if cfg.Workers < 1 {
				return errors.New("no workers")
			}
			return nil
		}
		if err != nil {
			return err
		}
		use := func(cfg Config) { fmt.Println(cfg.Workers, "workers") }
		warn := func(err error) { log.Print(err) }
		config = config.WithDefaults().WithValidation(check).WithUnknownKept(warn).WithStrictUTF8()
		current := config.Follow(ctx, warn) // keeps the value in memory until ctx ends
		cfg, err := current(ctx)
		if err != nil {
			return err // do not work with defaults: other processes may have another value
		}
		use(cfg)
		return nil
	})
	// Output: 5 workers
}

func Example_typedMap() {
	withNode(func(ctx context.Context, _ *embed.Node, c *client.Client) error {
		ports := typed.NewMap[int](c, "ports/")
		err := concurrency.WithLock(ctx, c, "deploy", func(ctx context.Context) error {
			return ports.If(concurrency.Holds(ctx)).Put(ctx, "web", 8080) // likewise Update and Delete
		})
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		route := func(known map[string]int) {
			if fmt.Println(known); len(known) == 0 {
				stop()
			} else if err == nil {
				_, err = c.Delete(ctx, "ports/web")
			}
		}
		known := map[string]int{}
		for changes, err := range ports.Watch(ctx) {
			if err != nil {
				return err
			}
			maps.Copy(known, changes.Put)
			for _, name := range changes.Deleted {
				delete(known, name)
			}
			route(known)
		}
		return err
	})
	// Output:
	// map[web:8080]
	// map[]
	// context canceled
}

func Example_cache() {
	withNode(func(ctx context.Context, _ *embed.Node, c *client.Client) error {
		if _, err := c.Put(ctx, "colors/sky", "blue"); err != nil {
			return err
		}
		k := cache.New(c, "colors/")
		defer k.Close()
		r, err := k.Present(ctx, "colors/sky")
		for _, kv := range r.Pairs {
			fmt.Printf("%s\n", kv.Value)
		}
		return err
	})
	// Output: blue
}

func Example_namespace() {
	withEndpoints(func(ctx context.Context, endpoints []string, c *client.Client) error {
		shop, err := client.New(endpoints, namespace.Option("shop/"))
		if err != nil {
			return err
		}
		defer shop.Close()
		_, err = shop.Put(ctx, "color", "red") // writes shop/color
		if err != nil {
			return err
		}
		r, err := c.Get(ctx, "", client.WithPrefix())
		for _, kv := range r.GetKvs() {
			fmt.Printf("%s\n", kv.Key)
		}
		return err
	})
	// Output: shop/color
}

func Example_mirror() {
	withNode(func(ctx context.Context, _ *embed.Node, from *client.Client) error {
		if _, err := from.Put(ctx, "colors/sky", "blue"); err != nil {
			return err
		}
		withNode(func(ctx context.Context, _ *embed.Node, to *client.Client) error {
			ctx, stop := context.WithCancel(ctx)
			go func() {
				defer stop()
				if r, err := to.Watch(ctx, "copy/", client.WithPrefix(), client.WithRev(1)).Next(ctx); err == nil {
					fmt.Printf("%s\n", r.Events[0].Kv.Key)
				}
			}()
			m := mirror.New(from, to, mirror.Keys("colors/"), mirror.Into("copy/colors/"), mirror.Progress("mirrors/colors"))
			err := m.Run(ctx) // until ctx ends
			return err
		})
		return nil
	})
	// Output:
	// copy/colors/sky
	// context canceled
}
