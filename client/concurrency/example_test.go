package concurrency_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"strconv"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
)

// endpoints are the client addresses of the cluster.
var endpoints = []string{"127.0.0.1:2379"}

// Run a scheduler on one of several processes at a time.
func ExampleLead() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background() // in your program, end it when the process is asked to stop

	err = concurrency.Lead(ctx, c, "scheduler", "10.0.0.1:8080", func(ctx context.Context) error {
		// The condition is false if another process leads already.
		r, err := c.Txn(ctx).If(concurrency.Holds(ctx)).Then(client.OpPut("plan", "for today")).Commit()
		if err != nil {
			return err
		}
		fmt.Println("planned by the leader:", r.Succeeded)
		return nil // resigns; a server would work until ctx ends
	}, concurrency.WithReport(func(err error) { log.Print(err) }))
	if err != nil {
		log.Fatal(err)
	}
	// Output: planned by the leader: true
}

// Run a job once an hour, in one of the processes of a service.
func ExampleEvery() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	cleanUp := func(context.Context) error {
		fmt.Println("the job runs")
		stop() // a server would go on
		return nil
	}
	err = concurrency.Every(ctx, c, "jobs/cleanup", time.Hour, cleanUp,
		concurrency.WithJobTimeout(10*time.Minute),
		concurrency.WithReport(func(err error) { log.Print(err) }))
	fmt.Println(err)
	// Output:
	// the job runs
	// context canceled
}

// Run a job once a day, although cron starts the program on several machines.
func ExampleOncePer() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()
	for _, machine := range []string{"first", "second"} {
		ran, err := concurrency.OncePer(ctx, c, "jobs/invoices", 24*time.Hour, func(context.Context) error {
			fmt.Println("the job runs")
			return nil
		}, concurrency.WithJobTimeout(time.Hour))
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(machine, "machine has run it:", ran)
	}
	// Output:
	// the job runs
	// first machine has run it: true
	// second machine has run it: false
}

// Run a job that must not run twice at the same time.
func ExampleWithLock() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	err = concurrency.WithLock(context.Background(), c, "jobs/nightly", func(ctx context.Context) error {
		fmt.Println("the job runs")
		return ctx.Err() // ends when the lock is lost
	}, concurrency.WithReport(func(err error) { log.Print(err) }))
	if err != nil {
		log.Fatal(err)
	}
	// Output: the job runs
}

// Acquire a lock, and write a key only while the lock is held.
func ExampleMutex() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()

	s, err := concurrency.NewSession(ctx, c, concurrency.WithTTL(10*time.Second))
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()
	m := concurrency.NewMutex(s, "jobs/nightly")
	if err := m.Lock(ctx); err != nil {
		log.Fatal(err)
	}
	r, err := c.Txn(ctx).If(m.IsOwner()).Then(client.OpPut("report", "done")).Commit()
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("written under the lock:", r.Succeeded)
	if err := m.Unlock(ctx); errors.Is(err, concurrency.ErrNotHeld) {
		fmt.Println("the lock was lost")
	} else if err != nil {
		log.Fatal(err)
	}
	// Output: written under the lock: true
}

// Try to acquire a lock that another session holds.
func ExampleMutex_TryLock() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()
	for range 2 {
		s, err := concurrency.NewSession(ctx, c)
		if err != nil {
			log.Fatal(err)
		}
		defer s.Close()
		err = concurrency.NewMutex(s, "leader").TryLock(ctx)
		fmt.Println(errors.Is(err, concurrency.ErrLocked))
	}
	// Output:
	// false
	// true
}

// Stop the work as soon as the lock is lost.
func ExampleMutex_WhileHeld() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()
	s, err := concurrency.NewSession(ctx, c)
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()
	m := concurrency.NewMutex(s, "jobs/nightly")
	if err := m.Lock(ctx); err != nil {
		log.Fatal(err)
	}
	held, done := m.WhileHeld(ctx)
	defer done()

	if _, err := c.Delete(ctx, m.Key()); err != nil { // an operator deletes the lock
		log.Fatal(err)
	}
	select {
	case <-held.Done(): // work that uses this context ends now
		fmt.Println("lost:", errors.Is(context.Cause(held), concurrency.ErrLost))
	case <-time.After(time.Minute):
		fmt.Println("the work is done")
	}
	// Output: lost: true
}

// A resource refuses a holder that was paused for longer than its lease lived and does not know
// that it has lost the lock.
func ExampleMutex_FencingToken() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()
	var largest int64 // the resource stores it together with the data
	write := func(token int64, text string) {
		if token < largest {
			fmt.Println("refused:", text)
			return
		}
		largest = token
		fmt.Println("written:", text)
	}
	lock := func() (*concurrency.Session, int64) {
		s, err := concurrency.NewSession(ctx, c)
		if err != nil {
			log.Fatal(err)
		}
		m := concurrency.NewMutex(s, "disk")
		if err := m.Lock(ctx); err != nil {
			log.Fatal(err)
		}
		return s, m.FencingToken()
	}

	s, first := lock()
	write(first, "by the first")
	if err := s.Close(); err != nil { // the first holder is paused, and its lease ends
		log.Fatal(err)
	}
	s, second := lock()
	defer s.Close()
	write(second, "by the second")
	write(first, "by the first, late")
	// Output:
	// written: by the first
	// written: by the second
	// refused: by the first, late
}

// Three workers may run at the same time.
func ExampleSemaphore() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()
	for i := range 4 {
		s, err := concurrency.NewSession(ctx, c)
		if err != nil {
			log.Fatal(err)
		}
		defer s.Close()
		err = concurrency.NewSemaphore(s, "uploads", 3).TryLock(ctx) // Lock would wait
		if err != nil && !errors.Is(err, concurrency.ErrLocked) {
			log.Fatal(err)
		}
		fmt.Println("worker", i, "may start:", err == nil)
	}
	// Output:
	// worker 0 may start: true
	// worker 1 may start: true
	// worker 2 may start: true
	// worker 3 may start: false
}

// After a holder is lost, the lock delay lets the requests arrive that it had already sent.
func ExampleWithLockDelay() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()
	const delay = 300 * time.Millisecond // in your program: the longest time that a request takes
	lock := func() *concurrency.Session {
		s, err := concurrency.NewSession(ctx, c)
		if err != nil {
			log.Fatal(err)
		}
		if err := concurrency.NewSemaphore(s, "printer", 1, concurrency.WithLockDelay(delay)).Lock(ctx); err != nil {
			log.Fatal(err)
		}
		return s
	}
	first := lock()
	lost := time.Now()
	if err := first.Close(); err != nil { // without Unlock, as if the program had died
		log.Fatal(err)
	}
	defer lock().Close()
	fmt.Println("the next holder had to wait:", time.Since(lost) >= delay)
	// Output: the next holder had to wait: true
}

// Goroutines share a lock of the cluster like a sync.Mutex.
func ExampleNewLocker() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	s, err := concurrency.NewSession(context.Background(), c)
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()
	l := concurrency.NewLocker(s, "counter")
	l.Lock()
	defer l.Unlock()
	fmt.Println("locked")
	// Output: locked
}

// Two readers hold the lock at the same time, so a writer has to wait.
func ExampleRWMutex() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()
	var locks []*concurrency.RWMutex
	for range 3 {
		s, err := concurrency.NewSession(ctx, c)
		if err != nil {
			log.Fatal(err)
		}
		defer s.Close()
		locks = append(locks, concurrency.NewRWMutex(s, "table"))
	}
	fmt.Println(locks[0].RLock(ctx), locks[1].RLock(ctx))
	fmt.Println(errors.Is(locks[2].TryLock(ctx), concurrency.ErrLocked))
	// Output:
	// <nil> <nil>
	// true
}

// Follow an election with one candidate.
func ExampleElection() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()
	o := concurrency.Observe(ctx, c, "scheduler")
	show := func() {
		l, err := o.Next()
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%v %q\n", l.Change, l.Leader.Value)
	}
	show()

	s, err := concurrency.NewSession(ctx, c)
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()
	e := concurrency.NewElection(s, "scheduler")
	if err := e.Campaign(ctx, "10.0.0.1"); err != nil {
		log.Fatal(err)
	}
	show()
	if err := e.Proclaim(ctx, "10.0.0.1:8080"); err != nil {
		log.Fatal(err)
	}
	show()
	if err := e.Resign(ctx); err != nil {
		log.Fatal(err)
	}
	show()
	// Output:
	// vacant ""
	// elected "10.0.0.1"
	// proclaimed "10.0.0.1:8080"
	// vacant ""
}

// Campaign again whenever the leadership is lost.
func ExampleElection_WhileLeader() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx, end := context.WithCancel(context.Background())
	times := 0
	work := func(led context.Context, e *concurrency.Election) {
		times++
		fmt.Println("elected, time", times)
		if times == 2 {
			end() // the program is asked to stop
		} else if _, err := c.Delete(ctx, e.Key()); err != nil { // an operator ends the leadership
			log.Fatal(err)
		}
		<-led.Done()
	}
	lead := func() error {
		s, err := concurrency.NewSession(ctx, c) // a new session each time, because the last one may have ended
		if err != nil {
			return err
		}
		defer s.Close() // so that another candidate can lead at once
		e := concurrency.NewElection(s, "scheduler")
		if err := e.Campaign(ctx, "10.0.0.1"); err != nil {
			return err
		}
		led, done := e.WhileLeader(ctx)
		defer done()
		work(led, e)
		return nil
	}
	for ctx.Err() == nil {
		if err := lead(); err != nil {
			log.Print(err)
			<-time.After(time.Second) // do not retry at once
		}
	}
	// Output:
	// elected, time 1
	// elected, time 2
}

// Continue to lead after a restart of the process.
func ExampleResumeElection() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()
	s, err := concurrency.NewSession(ctx, c)
	if err != nil {
		log.Fatal(err)
	}
	if err := concurrency.NewElection(s, "e").Campaign(ctx, "me"); err != nil {
		log.Fatal(err)
	}
	lease := s.Lease() // for example, save it in a file
	s.Orphan()         // the process ends

	s, err = concurrency.NewSession(ctx, c, concurrency.WithLease(lease))
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()
	e, err := concurrency.ResumeElection(ctx, s, "e", 0)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(e.Proclaim(ctx, "me again"))
	// Output: <nil>
}

// Move an amount from one key to another in one transaction.
func ExampleTransact() {
	c, err := client.New(endpoints)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx := context.Background()
	if _, err := c.Txn(ctx).Then(client.OpPut("ann", "10"), client.OpPut("bob", "0")).Commit(); err != nil {
		log.Fatal(err)
	}
	_, err = concurrency.Transact(ctx, c, func(tx *concurrency.Tx) error {
		ann, err := strconv.Atoi(tx.Get("ann"))
		if err != nil {
			return err
		}
		bob, err := strconv.Atoi(tx.Get("bob"))
		if err != nil {
			return err
		}
		tx.Put("ann", strconv.Itoa(ann-3))
		tx.Put("bob", strconv.Itoa(bob+3))
		return nil
	}, concurrency.WithPrefetch("ann", "bob"))
	if err != nil {
		log.Fatal(err)
	}
	r, err := c.Get(ctx, "bob")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("bob has %s\n", r.Kvs[0].Value)
	// Output: bob has 3
}
