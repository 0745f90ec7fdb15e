package embed_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/concurrency/recipe"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testnode"
)

// inCluster runs f in virtual time with a cluster. The first node is the leader of the cluster.
func inCluster(t *testing.T, name string, size int, f func(t *testing.T, nodes []*embed.Node)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			nodes := testnode.Cluster(t, size, func(_ string, dial testnode.Dial) testnode.Dial { return dial })
			i := slices.IndexFunc(nodes, func(n *embed.Node) bool { return n.Leader() == n.ID() })
			nodes[0], nodes[i] = nodes[i], nodes[0]
			f(t, nodes)
		})
	})
}

// candidate is a call of Lead.
type candidate struct {
	leads  chan time.Time
	result chan error
}

// campaign calls Lead with f in a goroutine, and returns when it leads or waits.
func campaign(ctx context.Context, n *embed.Node, f func(context.Context) error) candidate {
	c := candidate{make(chan time.Time, 10), make(chan error, 1)}
	go func() {
		c.result <- concurrency.Lead(ctx, n.Client(), "job", "", func(ctx context.Context) error {
			c.leads <- time.Now()
			return f(ctx)
		})
	}()
	time.Sleep(time.Second)
	return c
}

func untilCanceled(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

// wantAfter checks the time between two events.
func wantAfter(t *testing.T, what string, begin, end time.Time, least, most time.Duration) {
	t.Helper()
	if d := end.Sub(begin); d < least || d > most {
		t.Errorf("%s after %v, want %v to %v", what, d, least, most)
	}
}

func wantClosed(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, client.ErrClosed) {
		t.Errorf("got %v, want ErrClosed", err)
	}
}

const soon = 500 * time.Millisecond

func TestCloseReleasesLocks(t *testing.T) {
	testenv.SkipLong(t)
	for i, role := range []string{"leader", "follower"} {
		inCluster(t, role, 3, func(t *testing.T, nodes []*embed.Node) {
			first := campaign(t.Context(), nodes[i], func(ctx context.Context) error {
				<-ctx.Done()
				time.Sleep(3 * time.Second) // the client still works, and the lock is held
				last := nodes[i].Client().Txn(context.WithoutCancel(ctx)).If(concurrency.Holds(ctx))
				if r, err := last.Then(client.OpPut("k", "v")).Commit(); err != nil || !r.Succeeded {
					t.Errorf("the last write: %v, %v", r, err)
				}
				return nil
			})
			waiter := campaign(t.Context(), nodes[i], untilCanceled) // its key must not stay in the queue
			next := campaign(t.Context(), nodes[2], untilCanceled)
			begin := time.Now()
			must.OK(t, nodes[i].Close())
			wantAfter(t, "the next one leads", begin, testbed.Await(t, next.leads), 3*time.Second, 3*time.Second+soon)
			wantClosed(t, <-first.result)
			wantClosed(t, <-waiter.result)
			if len(waiter.leads) > 0 {
				t.Error("a candidate of the closed node has led")
			}
		})
	}
	inCluster(t, "after the end of the context", 3, func(t *testing.T, nodes []*embed.Node) {
		ctx, stop := context.WithCancel(t.Context())
		first := campaign(ctx, nodes[0], untilCanceled)
		next := campaign(t.Context(), nodes[1], untilCanceled)
		begin := time.Now()
		stop()
		must.OK(t, nodes[0].Close())
		wantAfter(t, "the next one leads", begin, testbed.Await(t, next.leads), 0, soon)
		must.OK(t, <-first.result)
	})
	inCluster(t, "job", 3, func(t *testing.T, nodes []*embed.Node) {
		runs, results := make(chan time.Time, 2), make(chan error, 2)
		must.OK(t, recipe.NewJobQueue(nodes[0].Client(), "q").Add(t.Context(), "job"))
		for _, n := range nodes[:2] {
			go func() {
				results <- recipe.NewJobQueue(n.Client(), "q").Work(t.Context(), func(ctx context.Context, _ *recipe.Job) error {
					runs <- time.Now()
					<-ctx.Done()
					return nil // which must not finish the job
				})
			}()
			time.Sleep(time.Second)
		}
		<-runs
		begin := time.Now()
		must.OK(t, nodes[0].Close())
		wantAfter(t, "the job runs again", begin, testbed.Await(t, runs), 0, soon)
		wantClosed(t, <-results)
	})
}

// Close returns in time, and does not release a lock under which work may still run.
func TestCloseKeepsLocksInUse(t *testing.T) {
	testenv.SkipLong(t)
	inCluster(t, "function that does not return", 3, func(t *testing.T, nodes []*embed.Node) {
		campaign(t.Context(), nodes[1], func(context.Context) error { return untilCanceled(t.Context()) })
		next := campaign(t.Context(), nodes[2], untilCanceled)
		begin := time.Now()
		must.OK(t, nodes[1].Close())
		wantAfter(t, "Close returns", begin, time.Now(), 5*time.Second, 5*time.Second+soon)
		wantAfter(t, "the next one leads", begin, testbed.Await(t, next.leads), 11*time.Second, 17*time.Second)
	})
	inCluster(t, "function that calls Close", 3, func(t *testing.T, nodes []*embed.Node) {
		first := campaign(t.Context(), nodes[1], func(context.Context) error { return nodes[1].Close() })
		next := campaign(t.Context(), nodes[2], untilCanceled)
		begin := <-first.leads
		wantClosed(t, testbed.Await(t, first.result))
		wantAfter(t, "Lead returns", begin, time.Now(), 5*time.Second, 5*time.Second+soon)
		wantAfter(t, "the next one leads", begin, testbed.Await(t, next.leads), 11*time.Second, 17*time.Second)
	})
	inCluster(t, "session", 3, func(t *testing.T, nodes []*embed.Node) {
		s, err := concurrency.NewSession(t.Context(), nodes[1].Client())
		must.OK(t, err)
		must.OK(t, concurrency.NewMutex(s, "job").Lock(t.Context()))
		next := campaign(t.Context(), nodes[2], untilCanceled)
		begin := time.Now()
		must.OK(t, nodes[1].Close())
		wantAfter(t, "Close returns", begin, time.Now(), 0, soon)
		wantAfter(t, "the next one leads", begin, testbed.Await(t, next.leads), 6*time.Second, 12*time.Second)
	})
}

func TestCloseWithoutQuorum(t *testing.T) {
	inCluster(t, "holder and waiter", 3, func(t *testing.T, nodes []*embed.Node) {
		holder, waiter := campaign(t.Context(), nodes[0], untilCanceled), campaign(t.Context(), nodes[0], untilCanceled)
		must.OK(t, errors.Join(nodes[1].Close(), nodes[2].Close()))
		begin := time.Now()
		must.OK(t, nodes[0].Close())
		wantAfter(t, "Close returns", begin, time.Now(), 0, 2*time.Second+soon)
		wantClosed(t, <-holder.result)
		wantClosed(t, <-waiter.result)
	})
}

func TestLeave(t *testing.T) {
	for i, role := range []string{"leader", "follower"} {
		inCluster(t, role, 3, func(t *testing.T, nodes []*embed.Node) {
			first := campaign(t.Context(), nodes[i], untilCanceled)
			next := campaign(t.Context(), nodes[2], untilCanceled)
			begin := time.Now()
			for size, n := range []*embed.Node{nodes[i], nodes[1-i]} { // down to one member
				must.OK(t, n.Leave(testnode.Context(t)))
				select {
				case <-n.Done():
				default:
					t.Error("the node still runs")
				}
				must.OK(t, errors.Join(n.Err(), n.Leave(t.Context()), n.Close()))
				list, err := nodes[2].Client().MemberList(testnode.Context(t))
				if err != nil || len(list.Members) != 2-size {
					t.Fatalf("the members are %v, %v", list, err)
				}
			}
			wantAfter(t, "the next one leads", begin, testbed.Await(t, next.leads), 0, soon)
			wantClosed(t, <-first.result)

			if err := nodes[2].Leave(t.Context()); err == nil || !strings.Contains(err.Error(), "only voter") {
				t.Errorf("the last member: %v", err)
			}
			synctest.Wait()
			if len(next.result) > 0 {
				t.Errorf("a refused Leave has ended Lead: %v", <-next.result)
			}
		})
	}
}

// A member whose vote the others need does not leave, and keeps running.
func TestLeaveKeepsQuorum(t *testing.T) {
	inCluster(t, "members are down", 3, func(t *testing.T, nodes []*embed.Node) {
		for _, down := range []*embed.Node{nodes[2], nodes[1]} {
			must.OK(t, down.Close())
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			err := nodes[0].Leave(ctx)
			cancel()
			if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "majority") {
				t.Errorf("got %v", err)
			}
			if down == nodes[2] {
				_, err = nodes[0].Client().Put(testnode.Context(t), "k", "v")
				must.OK(t, err)
			}
		}
		if err := nodes[1].Leave(t.Context()); err == nil {
			t.Error("a closed node has left")
		}
	})
}
