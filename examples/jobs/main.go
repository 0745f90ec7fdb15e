// Command jobs adds jobs to a queue and runs them. A job stays in the queue until a worker has
// finished it, so no job is lost when a worker dies. A job that fails is retried, and then set aside.
//
//	go run ./cmd/coordd cluster
//	go run ./examples/jobs               # a worker; start as many as you like
//	go run ./examples/jobs one bad three # adds three jobs, of which one fails
//	go run ./cmd/coordd locks jobs       # shows the queue
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency/recipe"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	c, err := client.New([]string{"127.0.0.1:2379", "127.0.0.1:22379", "127.0.0.1:32379"})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	q := recipe.NewJobQueue(c, "jobs")
	for _, job := range os.Args[1:] {
		adding, cancel := context.WithTimeout(ctx, 10*time.Second) // without it, Add waits until the cluster answers
		err := q.Add(adding, job)
		cancel()
		if err != nil {
			log.Fatal(err)
		}
	}
	if len(os.Args) == 1 {
		if err := q.Serve(ctx, policy, run); ctx.Err() == nil {
			log.Fatal(err)
		}
	}
}

// policy sets a job aside after 3 attempts, so that you soon see it. The default of 20 outlasts an outage of an hour.
var policy = recipe.RetryPolicy{Attempts: 3, Report: func(err error) { log.Print(err) }}

// run runs one job. The job may have run before, if it has failed or its worker has died.
func run(ctx context.Context, job *recipe.Job) error {
	fmt.Printf("run %d of job %q\n", job.Runs, job.Value)
	if job.Value == "bad" {
		return errors.New("this job always fails")
	}
	select {
	case <-time.After(time.Second): // the work
	case <-ctx.Done():
		return ctx.Err() // no failure: another worker gets the job
	}
	// If the work changes another system, send job.FencingToken() along, so that the system can refuse
	// a worker that has lost the job. Results in coordd are written exactly once:
	job.Then(client.OpPut("results/"+job.Value, "done"))
	return nil
}
