package recipe_test

import (
	"context"
	"fmt"
	"log"
	"sync"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/concurrency/recipe"
)

// endpoints are the client addresses of the cluster.
var endpoints = []string{"127.0.0.1:2379"}

// Workers run jobs, and no job is lost when a worker dies.
func ExampleJobQueue() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx, stop := context.WithCancel(context.Background())
	q := recipe.NewJobQueue(c, "mails")
	for _, to := range []string{"ann", "bob"} {
		if err := q.Add(ctx, to); err != nil {
			log.Fatal(err)
		}
	}
	policy := recipe.RetryPolicy{Report: func(err error) { log.Print(err) }}
	err = q.Serve(ctx, policy, func(ctx context.Context, job *recipe.Job) error { // any number of processes may do this
		fmt.Println("a mail to", job.Value)           // after an error, the job would run again later
		job.Then(client.OpPut("sent/"+job.Value, "")) // is written exactly once, when the job is finished
		if job.Value == "bob" {
			stop() // this worker ends after the job
		}
		return nil
	})
	fmt.Println(err)
	// Output:
	// a mail to ann
	// a mail to bob
	// context canceled
}

// Wait until another program opens the barrier.
func ExampleBarrier() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()
	b := recipe.NewBarrier(c, "maintenance")
	if err := b.Close(ctx); err != nil {
		log.Fatal(err)
	}
	if err := b.Open(ctx); err != nil {
		log.Fatal(err)
	}
	fmt.Println(b.Wait(ctx))
	// Output: <nil>
}

// Two programs start and end a step together.
func ExampleDoubleBarrier() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()
	var wg sync.WaitGroup
	for range 2 {
		s, err := concurrency.NewSession(ctx, c)
		if err != nil {
			log.Fatal(err)
		}
		defer s.Close()
		b := recipe.NewDoubleBarrier(s, "phase", 2)
		wg.Go(func() {
			if err := b.Enter(ctx); err != nil {
				log.Fatal(err)
			}
			if err := b.Leave(ctx); err != nil {
				log.Fatal(err)
			}
		})
	}
	wg.Wait()
	fmt.Println("both are through")
	// Output: both are through
}

// Values are returned in the order in which they were enqueued.
func ExampleQueue() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()
	q := recipe.NewQueue(c, "jobs")
	for _, job := range []string{"wash", "dry"} {
		if err := q.Enqueue(ctx, job); err != nil {
			log.Fatal(err)
		}
	}
	job, err := q.Dequeue(ctx)
	fmt.Println(job, err)
	// Output: wash <nil>
}

// The value with the smallest priority number is returned first.
func ExamplePriorityQueue() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()
	q := recipe.NewPriorityQueue(c, "jobs")
	if err := q.Enqueue(ctx, "sweep", 20); err != nil {
		log.Fatal(err)
	}
	if err := q.Enqueue(ctx, "put out the fire", 1); err != nil {
		log.Fatal(err)
	}
	job, err := q.Dequeue(ctx)
	fmt.Println(job, err)
	// Output: put out the fire <nil>
}
