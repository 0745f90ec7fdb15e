package hosts

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/tests/history"
	"github.com/coordd/coordd/tests/load"
)

const (
	meanPause = 200 * time.Millisecond // between two requests of a worker
	// After each epoch, the workers switch to new keys, so that histories remain short.
	epoch = time.Minute
)

// Load is a light load on all routes of a deployment, with the records of its clients.
type Load struct {
	d         *Deployment
	workers   []*load.Worker
	recorders []*recorder
	duels     *duels
	ledger    *history.Ledger

	clients, watches *group // the watches continue when the clients have ended
}

// StartLoad starts the clients. Each route gets a writer and a reader of common keys, a watch of all keys,
// and a holder for each way to take a lock. The history of the cluster must not be compacted yet.
func StartLoad(d *Deployment, seed uint64) *Load {
	l := &Load{d: d, duels: newDuels(d), ledger: history.NewLedger(), clients: newGroup(d), watches: newGroup(d)}
	seeds := rand.New(rand.NewPCG(seed, 1))
	newRand := func() *rand.Rand { return rand.New(rand.NewPCG(seeds.Uint64(), 0)) }
	var values atomic.Int64
	for _, r := range d.Routes {
		rec := &recorder{route: r, ledger: l.ledger}
		l.recorders = append(l.recorders, rec)
		l.watches.start(rec.run)
		for _, reader := range []bool{false, true} {
			w := &load.Worker{
				ID: len(l.workers), KV: r.Etcd, Reader: reader,
				Rand: newRand(), Begin: d.Site.Begin(), Values: &values, Pause: meanPause, Timeout: callLimit,
			}
			l.workers = append(l.workers, w)
			l.clients.start(func(ctx context.Context) { work(ctx, w) })
		}
	}
	for _, c := range l.duels.contenders {
		rng := newRand()
		l.clients.start(func(ctx context.Context) { l.duels.run(ctx, c, rng) })
	}
	return l
}

// work makes requests until ctx ends.
func work(ctx context.Context, w *load.Worker) {
	for n := 0; ctx.Err() == nil; n++ {
		w.Enter(n)
		limited, cancel := context.WithTimeout(ctx, epoch)
		w.Run(limited)
		cancel()
	}
}

// group is a set of goroutines that end together, at the latest with the test.
type group struct {
	ctx    context.Context
	cancel context.CancelFunc
	busy   sync.WaitGroup
}

func newGroup(d *Deployment) *group {
	g := &group{}
	g.ctx, g.cancel = context.WithCancel(d.t.Context())
	d.t.Cleanup(g.stop)
	return g
}

func (g *group) start(f func(context.Context)) { g.busy.Go(func() { f(g.ctx) }) }

func (g *group) stop() {
	g.cancel()
	g.busy.Wait()
}
