package recipe_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/concurrency/recipe"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testconn"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
)

// moment is a virtual time in which a node without faults answers many calls.
const moment = 50 * time.Millisecond

// hooked is a connection that lets a function send each transaction.
type hooked struct {
	grpc.ClientConnInterface
	txn func(r *rpcpb.TxnRequest, send func() error) error
}

func (h hooked) Invoke(ctx context.Context, method string, req, reply any, opts ...grpc.CallOption) error {
	send := func() error { return h.ClientConnInterface.Invoke(ctx, method, req, reply, opts...) }
	if r, ok := req.(*rpcpb.TxnRequest); ok {
		return h.txn(r, send)
	}
	return send()
}

// crew is a job queue q in virtual time, with workers that report each job and finish it.
type crew struct {
	*testing.T
	node    *embed.Node
	ctx     context.Context
	workers sync.WaitGroup
	ran     chan string
}

func withCrew(t *testing.T, test func(c *crew)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		c := &crew{T: t, node: testnode.Start(t), ctx: ctx, ran: make(chan string, 1000)}
		defer c.workers.Wait()
		defer stop()
		test(c)
	})
}

// hire starts a worker, which is the last in the line when hire returns.
func (c *crew) hire(ctx context.Context, conn grpc.ClientConnInterface, ttl time.Duration) {
	own := must.Get(client.NewFromConn(conn, client.WithoutBatches()))(c)
	c.workers.Go(func() {
		defer own.Close()
		err := recipe.NewJobQueue(own, "q").Work(ctx, func(_ context.Context, job *recipe.Job) error {
			job.Then(client.OpPut("done/"+job.Value, ""))
			c.ran <- job.Value
			return nil
		}, concurrency.WithTTL(ttl))
		if ctx.Err() == nil {
			c.Errorf("work: %v", err)
		}
	})
	time.Sleep(moment)
}

func (c *crew) add(value string) {
	must.OK(c, recipe.NewJobQueue(c.node.Client(), "q").Add(c.ctx, value))
}

// want checks that a job runs within a time.
func (c *crew) want(value string, within time.Duration) {
	c.Helper()
	select {
	case got := <-c.ran:
		if got != value {
			c.Fatalf("job %q has run in place of %q", got, value)
		}
	case <-time.After(within):
		c.Fatalf("job %q has not run within %v", value, within)
	}
}

func (c *crew) keys(prefix string) *rpcpb.RangeResponse {
	return must.Get(c.node.Client().Get(c.ctx, prefix, client.WithPrefix()))(c)
}

// Dead workers at the front of the line delay one job for some seconds, however long their leases live.
func TestJobQueueDeadWorkersInFront(t *testing.T) {
	withCrew(t, func(c *crew) {
		const dead, alive = 5, 3
		conn := testconn.New(c, c.node.Conn(), 1, testconn.Faults{})
		for range dead {
			c.hire(c.ctx, conn, time.Hour)
		}
		for range alive {
			c.hire(c.ctx, c.node.Conn(), time.Hour)
		}
		conn.Cut()
		c.add("first")
		c.want("first", 2*(dead+alive)*time.Second+moment)
		time.Sleep(moment)
		c.add("second")
		c.want("second", moment)
	})
}

func TestJobQueueWithOneLivingWorker(t *testing.T) {
	testenv.SkipLong(t)
	withCrew(t, func(c *crew) {
		conn := testconn.New(c, c.node.Conn(), 1, testconn.Faults{})
		for range 100 {
			c.hire(c.ctx, conn, time.Hour)
		}
		c.hire(c.ctx, c.node.Conn(), time.Hour)
		conn.Cut()
		for i := range 5 {
			c.add(fmt.Sprint(i))
			c.want(fmt.Sprint(i), 20*time.Second+moment)
		}
	})
}

// The first worker fails before or after each of its transactions. Another one finishes the jobs, and each once.
func TestJobQueueWorkerFailsAtEachStep(t *testing.T) {
	testenv.SkipLong(t)
	for _, fault := range []string{"dies", "hangs", "is canceled"} {
		for step := range int64(12) {
			t.Run(fmt.Sprint(fault, step), func(t *testing.T) {
				withCrew(t, func(c *crew) { failAt(c, fault, step) })
			})
		}
	}
}

func failAt(c *crew, fault string, step int64) {
	conn := testconn.New(c, c.node.Conn(), 1, testconn.Faults{})
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	var steps atomic.Int64
	next := func() {
		switch {
		case steps.Add(1) != step+1:
		case fault == "dies":
			conn.Cut()
		case fault == "hangs" && c.keys("q/claims/").Count > 0: // a live session keeps its claim
			conn.Cut()
			<-ctx.Done()
		case fault == "hangs":
			<-ctx.Done()
		default:
			cancel()
		}
	}
	c.hire(ctx, hooked{conn, func(_ *rpcpb.TxnRequest, send func() error) error {
		next()
		defer next()
		return send()
	}}, concurrency.DefaultTTL)
	c.hire(c.ctx, c.node.Conn(), concurrency.DefaultTTL)
	const jobs = 3
	for i := range int64(jobs) {
		c.add(fmt.Sprint(i))
		time.Sleep(moment)
		for end := time.Now().Add(2 * concurrency.DefaultTTL); c.keys("done/").Count <= i; time.Sleep(10 * moment) {
			if time.Now().After(end) {
				c.Fatalf("job %d waits beside an idle worker", i)
			}
		}
	}
	for _, kv := range c.keys("done/").Kvs {
		if kv.Version != 1 {
			c.Errorf("%s was finished %d times", kv.Key, kv.Version)
		}
	}
}

// A worker whose idle key does not fit into a quota watches the jobs itself.
func TestJobQueueWithoutRoomForIdleKeys(t *testing.T) {
	withCrew(t, func(c *crew) {
		testnode.AwaitLeaseLevel(c, c.node.Client())
		must.Get(c.node.Client().SetQuota(c.ctx, "q/idle/", client.QuotaLimits{Keys: 1}))(c)
		must.Get(c.node.Client().Put(c.ctx, "q/idle/other", ""))(c)
		c.hire(c.ctx, c.node.Conn(), time.Hour)
		c.add("job")
		c.want("job", moment)
	})
}

// Idle keys never keep a job out of a quota that has room for it, even if they fill that quota.
func TestJobQueueWithMoreWorkersThanItsQuota(t *testing.T) {
	testenv.SkipLong(t)
	const keys = 10
	for workers := keys - 2; workers <= keys+2; workers++ {
		withCrew(t, func(c *crew) {
			testnode.AwaitLeaseLevel(c, c.node.Client())
			must.Get(c.node.Client().SetQuota(c.ctx, "q/", client.QuotaLimits{Keys: keys}))(c)
			for range workers {
				c.hire(c.ctx, c.node.Conn(), time.Hour)
			}
			for i, pause := range []time.Duration{moment, moment, 5 * time.Minute, moment} {
				time.Sleep(pause)
				c.add(fmt.Sprint(i))
				c.want(fmt.Sprint(i), time.Second)
			}
		})
	}
}

// A worker that may not write idle keys works beside workers that have some.
func TestJobQueueWithoutPermissionForIdleKeys(t *testing.T) {
	withCrew(t, func(c *crew) {
		must.Get(c.node.Client().Put(c.ctx, "q/idle/other", ""))(c)
		for i := range 5 {
			c.add(fmt.Sprint(i))
		}
		c.hire(c.ctx, hooked{c.node.Conn(), func(r *rpcpb.TxnRequest, send func() error) error {
			for _, op := range r.Success {
				key := string(op.GetRequestPut().GetKey()) + string(op.GetRequestDeleteRange().GetKey())
				if key > "q/idle/" && key < "q/idle0" {
					return status.Convert(errs.ErrPermissionDenied).Err()
				}
			}
			return send()
		}}, time.Hour)
		for i := range 5 {
			c.want(fmt.Sprint(i), moment)
		}
		c.add("later")
		c.want("later", moment)
	})
}

// A free job behind many claimed ones is found, also if the claim of a deleted job makes up for it in the numbers.
func TestJobQueueOldFreeJob(t *testing.T) {
	for _, deleted := range []bool{false, true} {
		withCrew(t, func(c *crew) {
			for i := range 200 {
				c.add(fmt.Sprint(i))
			}
			for i, kv := range c.keys("q/jobs/").Kvs {
				if i != 7 {
					must.Get(c.node.Client().Put(c.ctx, "q/claims/"+string(kv.Key[len("q/jobs/"):]), ""))(c)
				}
				if i == 3 && deleted {
					must.Get(c.node.Client().Delete(c.ctx, string(kv.Key)))(c)
				}
			}
			c.hire(c.ctx, c.node.Conn(), time.Hour)
			within := moment
			if deleted {
				within = 2 * time.Second
			}
			c.want("7", within)
		})
	}
}

// Idle keys also give way to the results of a job.
func TestJobQueueResultsInQuota(t *testing.T) {
	withCrew(t, func(c *crew) {
		const keys = 10
		own := c.node.Client()
		testnode.AwaitLeaseLevel(c, own)
		must.Get(own.SetQuota(c.ctx, "q", client.QuotaLimits{Keys: keys}))(c)
		c.add("job")
		ctx, stop := context.WithCancel(c.ctx)
		err := recipe.NewJobQueue(own, "q").Work(ctx, func(_ context.Context, job *recipe.Job) error {
			defer stop()
			for range keys / 2 {
				c.hire(c.ctx, c.node.Conn(), time.Hour)
			}
			for i := range keys - 3 {
				job.Then(client.OpPut(fmt.Sprint("q.result/", i), ""))
			}
			return nil
		})
		wantIs(c.T, "work", err, context.Canceled)
		if n := c.keys("q.result/").Count; n != keys-3 {
			c.Errorf("%d results, want %d", n, keys-3)
		}
	})
}
