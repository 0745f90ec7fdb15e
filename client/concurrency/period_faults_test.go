package concurrency_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/embed/coorddtest"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
	"github.com/coordd/coordd/protocol/period"
)

// jobFaults are what happens to the first run of a minute.
var jobFaults = []string{"none", "error", "kill", "short pause", "long pause", "partition", "clock ahead", "clock behind", "panic", "hang", "bad host"}

// errPanic makes a run panic.
var errPanic = errors.New("panic")

// wrongClock is a connection to a cluster whose clock differs from the local one.
type wrongClock struct {
	grpc.ClientConnInterface
	aheadMs *atomic.Int64
}

func (w wrongClock) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	err := w.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
	if r, ok := reply.(*coorddpb.TimesResponse); ok && err == nil {
		r.Times[0].UnixMs += w.aheadMs.Load()
	}
	return err
}

// jobHosts are three hosts with a member each, which run the job j once per minute.
type jobHosts struct {
	t       *testing.T
	cluster *coorddtest.Cluster
	admin   *client.Client
	loops   bool // whether they use Every instead of OncePer
	aheadMs atomic.Int64
	runs    chan jobRun // to the goroutine of the test, which causes the faults
}

// jobRun is a call of the job. It returns what it receives from result, even if its context ends.
type jobRun struct {
	host   int
	ctx    context.Context
	kill   func()
	result chan error
}

// process runs one process on a host.
func (h *jobHosts) process(ctx context.Context, host int) {
	conn := &flaky{ClientConnInterface: wrongClock{h.cluster.Node(host).Conn(), &h.aheadMs}}
	c := fresh(h.t, conn)
	defer c.Close()
	defer func() {
		if p := recover(); p != nil && p != errPanic {
			panic(p)
		} else if p != nil && h.loops {
			h.process(ctx, host) // a restart
		}
	}()
	timeout := concurrency.WithJobTimeout(5 * time.Second)
	f := func(held context.Context) error {
		r := jobRun{host, held, func() { conn.refuse.Store(true); _ = c.Close() }, make(chan error, 1)}
		select {
		case h.runs <- r:
			err := <-r.result
			if err == errPanic {
				panic(err)
			}
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if !h.loops {
		if ran, err := concurrency.OncePer(ctx, c, "j", time.Minute, f, timeout); err != nil && !ran {
			h.t.Errorf("OncePer has given up: %v", err)
		}
	} else if err := concurrency.Every(ctx, c, "j", time.Minute, f, timeout); ctx.Err() == nil && !conn.refuse.Load() {
		h.t.Errorf("Every has given up: %v", err)
	}
}

// strike ends a run with a fault, and reports whether the run counts.
func (h *jobHosts) strike(r jobRun, fault string) (counts bool) {
	var result error
	var lasts time.Duration
	defer func() { time.AfterFunc(lasts, func() { r.result <- result }) }()
	switch fault {
	case "error", "bad host":
		result = errors.New("failed")
	case "panic":
		result = errPanic
	case "hang":
		lasts = 45 * time.Second
	case "kill":
		r.kill()
	case "partition":
		h.cluster.Isolate(r.host)
	case "long pause":
		lasts = 20 * time.Second
		fallthrough
	case "short pause": // it ends before the session notices
		h.cluster.Expire("j")
		resp, err := h.admin.Txn(h.t.Context()).If(concurrency.Holds(r.ctx)).Then(client.OpPut("result", "")).Commit()
		if must.OK(h.t, err); resp.Succeeded {
			h.t.Error("the fence admits a run that has lost its lock")
		}
	case "clock ahead", "clock behind":
		if !h.loops { // a loop would start a new rhythm
			h.aheadMs.Add(map[string]int64{"clock ahead": 1e11, "clock behind": -1e10}[fault])
		}
		return true
	default:
		return true
	}
	return false
}

// pause returns the time for which loops pause after a fault that frees the lock only when its lease expires.
func (h *jobHosts) pause(fault string) time.Duration {
	if h.loops && (fault == "kill" || fault == "partition") {
		return concurrency.DefaultTTL
	}
	return 0
}

// minute serves the runs of one minute, and checks that exactly one counts and is recorded.
func (h *jobHosts) minute(fault string) {
	var counted []int64
	begin := time.Now().Add(time.Duration(h.aheadMs.Load()) * time.Millisecond)
	heal, end := time.After(35*time.Second), time.After(time.Minute)
	for next, bad := fault, -1; end != nil; {
		select {
		case r := <-h.runs:
			if next == "bad host" || r.host == bad {
				next, bad = "bad host", r.host
			}
			if h.strike(r, next) {
				counted = append(counted, concurrency.Token(r.ctx))
			}
			next = "none"
		case <-heal:
			for i := range 3 {
				h.cluster.Heal(i)
			}
		case <-end:
			end = nil
		}
	}
	resp, err := h.admin.Get(h.t.Context(), "j.last-run")
	must.OK(h.t, err)
	last, err := period.Parse(resp.Kvs[0].Value)
	must.OK(h.t, err)
	if len(counted) != 1 || last.Token != counted[0] || last.State != period.Succeeded || last.Start.Sub(begin).Abs() > 35*time.Second+h.pause(fault) {
		h.t.Fatalf("fault %q at %v: the runs %v count, and the record is %+v", fault, begin, counted, last)
	}
}

// Each minute has exactly one successful run, although hosts fail and clocks differ.
func TestPeriodUnderFaults(t *testing.T) {
	testenv.SkipLong(t)
	for _, loops := range []bool{false, true} {
		t.Run(fmt.Sprint("loops=", loops), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 0))
			synctest.Test(t, func(t *testing.T) {
				fewHeartbeats := func(c *embed.Config) { c.Heartbeat, c.ElectionTimeout = 400*time.Millisecond, 2*time.Second }
				h := &jobHosts{t: t, cluster: coorddtest.Start(t, 3, fewHeartbeats), loops: loops, runs: make(chan jobRun)}
				h.admin = h.cluster.Client()
				testnode.AwaitLeaseLevel(t, h.admin)
				h.aheadMs.Store(rng.Int64N(1e12))
				ctx, stop := context.WithCancel(t.Context())
				var processes sync.WaitGroup
				defer processes.Wait()
				defer stop()
				for minute, i := range rng.Perm(len(jobFaults) + 1) {
					for host := 0; host < 3 && (!loops || minute == 0); host++ {
						skew := time.Duration(2000+rng.IntN(6000)) * time.Millisecond
						processes.Go(func() {
							time.Sleep(skew)
							h.process(ctx, host)
						})
					}
					h.minute(jobFaults[i%len(jobFaults)])
				}
			})
		})
	}
}
