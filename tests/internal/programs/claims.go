package programs

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency/recipe"
	"github.com/coordd/coordd/internal/test/must"
)

// waiters is the number of programs that wait for each claim. One gets it in the lost writes, and one waits throughout.
const waiters = 2

// claims are the programs of all kinds.
type claims struct{}

// programs returns the names of the programs of a kind, in the order of their queue.
func (k *kind) programs() (names []string) {
	for i := range k.limit + waiters {
		names = append(names, fmt.Sprintf("program %d of %s", i+1, k.name))
	}
	return names
}

// start fills the same place of all queues at the same time.
func (c claims) start(t *testing.T, s *Scenario) {
	must.OK(t, recipe.NewJobQueue(s.native, jobQueueName).Add(s.ctx, "job"))
	for place := range semaphoreLimit + waiters {
		open := slices.DeleteFunc(slices.Clone(kinds), func(k *kind) bool { return place >= k.limit+waiters })
		for _, k := range open {
			p := &program{
				s:     s,
				kind:  k,
				name:  k.programs()[place],
				first: place == 0,
			}
			s.launch(t, p.name, func(ctx context.Context) error { return k.run(ctx, p) })
		}
		for _, k := range open {
			c.awaitPlace(t, s, k, place)
		}
	}
}

// awaitPlace waits until the program at a place of the queue holds the claim or waits for it.
func (claims) awaitPlace(t *testing.T, s *Scenario, k *kind, place int) {
	name := k.programs()[place]
	switch {
	case place < k.limit:
		s.awaitWrite(t, name, func(w span) bool { return w.program == name })
	case k.name != jobQueueName: // whose workers wait without a key
		s.await(t, func() error {
			r, err := s.native.Get(s.ctx, k.name+"/", client.WithPrefix(), client.WithCountOnly())
			if err != nil {
				return err
			}
			return unless(r.Count > int64(place), name+" does not wait")
		})
	}
}

func (claims) handOver(t *testing.T, s *Scenario) {
	for _, k := range kinds {
		s.awaitWrite(t, "a waiter of "+k.name, func(w span) bool { return slices.Contains(k.programs()[k.limit:], w.program) })
	}
}

func (claims) resume(t *testing.T, s *Scenario) {
	for _, k := range kinds {
		for _, name := range k.programs() {
			s.awaitWrite(t, name+" in the restored cluster", func(w span) bool {
				_, highest := s.ledger.read()
				return w.program == name && w.token > highest
			})
		}
	}
}
