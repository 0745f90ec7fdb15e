package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
)

// endpoints are the client addresses of the cluster.
var endpoints = []string{"127.0.0.1:2379"}

func ExampleNew() {
	c, err := client.New(
		[]string{"10.0.0.1:2379", "10.0.0.2:2379", "10.0.0.3:2379"},
		client.WithCredentials("app", "secret"),
		client.WithAutoSync(time.Minute),
	)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	_, err = c.Put(ctx, "greeting", "hello")
	if errors.Is(err, client.ErrUnknownOutcome) {
		log.Print("it may have been written; read it to find out")
	} else if err != nil {
		log.Print("it was not written: ", err)
	}
}

func ExampleClient_Put() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if _, err := c.Put(ctx, "/example/greeting", "hello"); err != nil {
		log.Fatal(err)
	}
	r, err := c.Put(ctx, "/example/greeting", "good morning", client.WithPrevKV())
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("the old value was %s\n", r.PrevKv.GetValue())
	// Output: the old value was hello
}

// Delete all keys with a prefix.
func ExampleClient_Delete() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for _, key := range []string{"/example/drafts/1", "/example/drafts/2"} {
		if _, err := c.Put(ctx, key, "text"); err != nil {
			log.Fatal(err)
		}
	}
	r, err := c.Delete(ctx, "/example/drafts/", client.WithPrefix())
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(r.Deleted, "keys deleted")
	// Output: 2 keys deleted
}

func ExampleClient_Get() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()
	for _, name := range []string{"ann", "bob", "eve"} {
		if _, err := c.Put(ctx, "/users/"+name, "here"); err != nil {
			log.Fatal(err)
		}
	}
	resp, err := c.Get(ctx, "/users/", client.WithPrefix(), client.WithLimit(2))
	if err != nil {
		log.Fatal(err)
	}
	for _, kv := range resp.Kvs {
		fmt.Printf("%s = %s\n", kv.Key, kv.Value)
	}
	fmt.Println(resp.Count, "in all, more to come:", resp.More)
	// Output:
	// /users/ann = here
	// /users/bob = here
	// 3 in all, more to come: true
}

func ExampleClient_Txn() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()
	for _, who := range []string{"ann", "bob"} {
		resp, err := c.Txn(ctx).
			If(client.KeyMissing("leader")).
			Then(client.OpPut("leader", who)).
			Else(client.OpGet("leader")).
			Commit()
		if err != nil {
			log.Fatal(err)
		}
		if resp.Succeeded {
			fmt.Println(who, "leads")
		} else {
			fmt.Printf("%s follows %s\n", who, resp.Responses[0].GetResponseRange().Kvs[0].Value)
		}
	}
	// Output:
	// ann leads
	// bob follows ann
}

// Compare-and-swap: write a key only if nobody has changed it since a known revision.
func ExampleClient_Txn_compareAndSwap() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	const key = "/example/color"
	put, err := c.Put(ctx, key, "red")
	if err != nil {
		log.Fatal(err)
	}
	seen := put.Header.Revision // after a Get, use the ModRevision of the key
	for _, color := range []string{"green", "blue"} {
		r, err := c.Txn(ctx).If(client.ModRevision(key).Equal(seen)).Then(client.OpPut(key, color)).Commit()
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(color, "written:", r.Succeeded)
	}
	// Output:
	// green written: true
	// blue written: false
}

// Read the current state, and then follow its changes without a gap.
func ExampleClient_Watch() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()
	if _, err := c.Put(ctx, "/config/color", "red"); err != nil {
		log.Fatal(err)
	}
	now, err := c.Get(ctx, "/config/", client.WithPrefix())
	if err != nil {
		log.Fatal(err)
	}
	w := c.Watch(ctx, "/config/", client.WithPrefix(), client.WithRev(now.Header.Revision+1))
	defer w.Close()
	if _, err := c.Put(ctx, "/config/color", "blue"); err != nil {
		log.Fatal(err)
	}
	if _, err := c.Delete(ctx, "/config/color"); err != nil {
		log.Fatal(err)
	}
	left := 2
	for resp, err := range w.All() {
		if errors.Is(err, errs.ErrCompacted) {
			log.Fatal("too far behind: read the state again")
		} else if err != nil {
			log.Fatal(err)
		}
		for _, e := range resp.Events {
			fmt.Printf("%s %s %q\n", e.Type, e.Kv.Key, e.Kv.Value)
			left--
		}
		if left == 0 {
			break
		}
	}
	// Output:
	// PUT /config/color "blue"
	// DELETE /config/color ""
}

// Write a key that is deleted when this process ends.
func ExampleClient_KeepAlive() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()
	lease, err := c.Grant(ctx, 10)
	if err != nil {
		log.Fatal(err)
	}
	id := client.LeaseID(lease.ID)
	keeper := c.KeepAlive(ctx, id)
	defer keeper.Close()
	if _, err := c.Put(ctx, "/workers/7", "ready", client.WithLease(id)); err != nil {
		log.Fatal(err)
	}
	if _, err := c.Revoke(ctx, id); err != nil { // simulates an expired lease
		log.Fatal(err)
	}
	<-keeper.Done()
	fmt.Println(errors.Is(keeper.Err(), errs.ErrLeaseNotFound))
	gone, err := c.Get(ctx, "/workers/7")
	fmt.Println(gone.GetCount(), err)
	// Output:
	// true
	// 0 <nil>
}

func ExampleClient_Scan() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()
	for i := range 3 {
		if _, err := c.Put(ctx, fmt.Sprint("k", i), "v"); err != nil {
			log.Fatal(err)
		}
	}
	scan, err := c.Scan(ctx, "k", client.WithPrefix())
	if err != nil {
		log.Fatal(err)
	}
	for kv, err := range scan.All() {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%s\n", kv.Key)
	}
	// Output:
	// k0
	// k1
	// k2
}
