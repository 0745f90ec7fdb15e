package recipe_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/concurrency/recipe"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testconn"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
)

// errEnough ends Work.
var errEnough = errors.New("enough")

// empty checks that a queue has left no keys.
func empty(t *testing.T, c *client.Client, name string) {
	t.Helper()
	r, err := c.Get(context.Background(), name+"/", client.WithPrefix(), client.WithKeysOnly())
	must.OK(t, err)
	if len(r.Kvs) > 0 {
		t.Errorf("the queue has left %v", r.Kvs)
	}
}

// Jobs run in the order in which they were added. A job whose function fails is the next one again.
func TestJobQueueOrder(t *testing.T) {
	testenv.SkipLong(t)
	ctx, c := start(t)
	q := recipe.NewJobQueue(c, "q")
	const jobs, fails = 250, 120 // more than a worker reads at once
	for i := range jobs {
		must.OK(t, q.Add(ctx, fmt.Sprint(i)))
	}
	next := 0
	work := func(_ context.Context, job *recipe.Job) error {
		if job.Value != fmt.Sprint(next) {
			t.Fatalf("job %q in place %d", job.Value, next)
		}
		if next == fails && job.Runs < 3 {
			return errEnough
		}
		if next++; next == jobs {
			return errEnough
		}
		return nil
	}
	for range 3 {
		wantIs(t, "work", q.Work(ctx, work), errEnough)
	}
	next = jobs - 1
	short, cancel := context.WithCancelCause(ctx)
	err := q.Work(short, func(context.Context, *recipe.Job) error { cancel(errEnough); return nil })
	wantIs(t, "work after the end of its context", err, errEnough)
	empty(t, c, "q")
}

// Many claimed jobs do not hide a free one.
func TestJobQueueBesideManyWorkers(t *testing.T) {
	ctx, c := start(t)
	q := recipe.NewJobQueue(c, "q")
	const workers = 230
	for range workers + 1 {
		must.OK(t, q.Add(ctx, "job"))
	}
	s := session(t, ctx, c)
	r, err := c.Get(ctx, "q/jobs/", client.WithPrefix(), client.WithLimit(workers))
	must.OK(t, err)
	for _, kv := range r.Kvs {
		_, err := c.Put(ctx, "q/claims/"+string(kv.Key[len("q/jobs/"):]), "", client.WithLease(s.Lease()))
		must.OK(t, err)
	}
	wantIs(t, "work", q.Work(ctx, func(context.Context, *recipe.Job) error { return errEnough }), errEnough)
}

// When a worker dies, an idle one gets its job after the time to live of the session.
func TestJobQueueWorkerDies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := context.Background()
		n := testnode.Start(t)
		conn := testconn.New(t, n.Conn(), 1, testconn.Faults{})
		dying, err := client.NewFromConn(conn)
		must.OK(t, err)
		defer dying.Close()
		began, lost := make(chan time.Time, 1), make(chan time.Time, 1)
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() {
			q := recipe.NewJobQueue(dying, "q")
			short, cancel := context.WithCancel(ctx)
			defer cancel()
			err := q.Work(short, func(ctx context.Context, _ *recipe.Job) error {
				began <- time.Now()
				conn.Cut()
				<-ctx.Done()
				lost <- time.Now()
				cancel()
				return nil // too late
			})
			wantIs(t, "work", err, context.Canceled)
		})
		must.OK(t, recipe.NewJobQueue(n.Client(), "q").Add(ctx, "v"))
		cut := <-began
		err = recipe.NewJobQueue(n.Client(), "q").Work(ctx, func(_ context.Context, job *recipe.Job) error {
			if d := time.Since(cut); d < 6*time.Second || d > 12*time.Second {
				t.Errorf("another worker got the job after %v", d)
			}
			select {
			case <-lost:
			default:
				t.Error("the first worker still runs the job")
			}
			if job.Value != "v" || job.Runs != 2 {
				t.Errorf("got %q, which runs for the %d. time", job.Value, job.Runs)
			}
			return errEnough
		})
		wantIs(t, "work", err, errEnough)
	})
}

// Workers fail, die and lose replies. Each job that was added is finished once, and no job has two
// workers at a time.
func TestJobQueueFaults(t *testing.T) {
	testenv.SkipLong(t)
	seed := testenv.SeedOr(t, 0)
	for i := range uint64(10) {
		synctest.Test(t, func(t *testing.T) { testJobQueueFaults(t, seed+i) })
		if t.Failed() {
			t.Fatalf("failed with seed %d", seed+i)
		}
	}
}

// shift is the model of a job queue and its workers.
type shift struct {
	*testing.T
	node *client.Client // without faults

	mu      sync.Mutex // guards the fields below
	random  *rand.Rand
	running map[string]context.Context // of the latest run of each job
	runs    int
}

func (s *shift) below(n int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.random.IntN(n)
}

// run runs a job in a way that the seed determines.
func (s *shift) run(ctx context.Context, job *recipe.Job, die func()) error {
	s.mu.Lock()
	if before := s.running[job.Value]; before != nil && before.Err() == nil {
		s.Errorf("job %s has two workers", job.Value)
	}
	run, end := context.WithCancel(ctx)
	defer end()
	s.running[job.Value] = run
	s.runs++
	s.mu.Unlock()
	time.Sleep(time.Duration(s.below(3000)) * time.Millisecond)
	job.Then(client.OpPut("done/"+job.Value, ""))
	switch s.below(10) {
	case 0:
		return errEnough
	case 1:
		die()
		<-ctx.Done()
	}
	return nil
}

func testJobQueueFaults(t *testing.T, seed uint64) {
	n := testnode.Start(t)
	s := &shift{T: t, node: n.Client(), random: rand.New(rand.NewPCG(seed, 0)), running: map[string]context.Context{}}
	var conns []*testconn.Conn
	connect := func() (*testconn.Conn, *client.Client) {
		s.mu.Lock()
		defer s.mu.Unlock()
		conn := testconn.New(t, n.Conn(), seed*1000+uint64(len(conns)), testconn.Faults{Lost: 0.05, Late: 0.05, Down: 0.01, Delay: 15 * time.Second, Broken: 0.02})
		c, err := client.NewFromConn(conn)
		must.OK(t, err)
		conns = append(conns, conn)
		return conn, c
	}
	ctx, stop := context.WithCancel(context.Background())
	var workers, producers sync.WaitGroup
	for range 4 + 8*(seed%2) { // the larger number leaves workers idle
		workers.Go(func() {
			for ctx.Err() == nil { // each round is a process
				conn, c := connect()
				life, end := context.WithCancel(ctx)
				err := recipe.NewJobQueue(c, "q").Work(life, func(ctx context.Context, job *recipe.Job) error {
					return s.run(ctx, job, func() { conn.Cut(); end() })
				})
				if life.Err() == nil && !errors.Is(err, errEnough) {
					t.Errorf("work: %v", err)
				}
				end()
				must.OK(t, c.Close())
			}
		})
	}
	added := make([][]string, 2)
	for i := range added {
		producers.Go(func() {
			_, c := connect()
			defer c.Close()
			for j := range 25 {
				value := fmt.Sprintf("%d-%d", i, j)
				if recipe.NewJobQueue(c, "q").Add(ctx, value) == nil {
					added[i] = append(added[i], value)
				}
				time.Sleep(time.Duration(s.below(500)) * time.Millisecond)
			}
		})
	}
	producers.Wait()
	for end := time.Now().Add(10 * time.Minute); time.Now().Before(end); {
		time.Sleep(20 * time.Second) // longer than a late request
		r, err := s.node.Get(ctx, "q/jobs/", client.WithPrefix(), client.WithCountOnly())
		must.OK(t, err)
		if r.Count == 0 {
			break
		}
	}
	stop()
	workers.Wait()
	for _, c := range conns {
		c.Calm()
	}
	time.Sleep(2 * concurrency.DefaultTTL) // for the idle keys of workers that could not revoke their leases
	r, err := s.node.Get(context.Background(), "done/", client.WithPrefix())
	must.OK(t, err)
	var done []string
	for _, kv := range r.Kvs {
		if kv.Version != 1 {
			t.Errorf("%s was finished %d times", kv.Key, kv.Version)
		}
		done = append(done, string(kv.Key[len("done/"):]))
	}
	for _, value := range slices.Concat(added...) {
		if !slices.Contains(done, value) {
			t.Errorf("job %s was lost", value)
		}
	}
	empty(t, s.node, "q")
	t.Logf("%d runs finished %d jobs, %d of them acknowledged to their producers", s.runs, len(done), len(slices.Concat(added...)))
}
