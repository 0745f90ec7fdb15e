// Command recipes uses the recipes until it is killed, and writes what it does below log/. Its arguments are an
// endpoint, a role and its name. It is built with the client of each release under test.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/concurrency/recipe"
)

var (
	ctx  = context.Background()
	c    = must(client.New(os.Args[1:2]))
	name = os.Args[3]
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

// session returns a session that outlasts any delay of a busy machine. The test revokes those of killed processes.
func session() *concurrency.Session {
	s := must(concurrency.NewSession(ctx, c, concurrency.WithTTL(time.Hour)))
	must(c.Put(ctx, fmt.Sprintf("sessions/%s/%x", name, int64(s.Lease())), "", client.WithLease(s.Lease())))
	return s
}

func record(event, value string) { must(c.Put(ctx, "log/"+event, value)) }

func main() {
	switch os.Args[2] {
	case "produce":
		for i := range 20 {
			value := fmt.Sprintf("%s-%02d", name, i)
			check(recipe.NewJobQueue(c, "jobs").Add(ctx, value))
			check(recipe.NewQueue(c, "plain").Enqueue(ctx, value))
			check(recipe.NewPriorityQueue(c, "ranked").Enqueue(ctx, value, 1))
		}
		return
	case "consume":
		go consume("plain", recipe.NewQueue(c, "plain").Dequeue)
		go consume("ranked", recipe.NewPriorityQueue(c, "ranked").Dequeue)
	case "work":
		for range 3 {
			go work()
		}
	case "lock":
		go lock(concurrency.NewRWMutex(session(), "lock").Writer(), "write")
		for range 10 {
			go lock(concurrency.NewRWMutex(session(), "lock").Reader(), "read")
		}
	case "meet":
		for range 2 {
			go meet(recipe.NewDoubleBarrier(session(), "barrier", 4))
		}
	}
	select {}
}

func consume(queue string, dequeue func(context.Context) (string, error)) {
	for {
		record(queue+"/"+must(dequeue(ctx)), name)
	}
}

// work runs jobs. A process with the name "stuck" finishes none.
func work() {
	check(recipe.NewJobQueue(c, "jobs").Work(ctx, func(_ context.Context, job *recipe.Job) error {
		if name == "stuck" {
			select {}
		}
		job.Then(client.OpPut("log/jobs/"+job.Value, name))
		return nil
	}, concurrency.WithLease(session().Lease())))
}

// lock records the token of each turn, for which the test looks at the queue.
func lock(m *concurrency.Mutex, mode string) {
	for {
		check(m.Lock(ctx))
		record(fmt.Sprintf("lock/%s/%s/%d", name, mode, m.FencingToken()), m.Key())
		check(m.Unlock(ctx))
	}
}

func meet(b *recipe.DoubleBarrier) {
	for round := 0; ; round++ {
		check(b.Enter(ctx))
		record(fmt.Sprintf("meet/%06d", round), name)
		check(b.Leave(ctx))
	}
}
