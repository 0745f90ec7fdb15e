package helm

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/internal/lastrelease"
)

var earlierProgram = flag.String("earlier", "", "absolute path of the last release's program, for the pods of its chart")

// fromLastRelease upgrades an unprotected release of the last chart while a client writes.
func fromLastRelease(s *site) {
	s.login = nil
	s.images.Store("coordd:earlier", cmp.Or(*earlierProgram, s.program))
	earlier := filepath.Join(lastrelease.Source(s.t), "examples/helm/coordd")
	s.run("helm install store "+earlier+" --set image.repository=coordd,image.tag=earlier,extraArgs={--unsafe-no-fsync}",
		"kubectl exec -it store-0 -- coordd put greeting hello")
	first := s.serves(3)
	defer s.keepWriting()()

	const next = "helm upgrade store examples/helm/coordd --set image.repository=coordd,image.tag=v1 "
	for _, values := range []string{"--reuse-values", "--reset-then-reuse-values", "--reset-values"} {
		s.refused(next+values, "add --set insecure=true")
	}
	if history := s.run("helm history store --output json"); strings.Count(history, `"revision"`) != 1 {
		s.t.Errorf("a refused upgrade has changed the release: %s", history)
	}
	s.run(next + "--reuse-values --set insecure=true")
	s.continues(first, 3)
	s.run(next + "--reset-then-reuse-values")
	s.continues(first, 3)
}

// keepWriting starts a client without a login, each of whose writes must succeed. The result stops the client, and
// checks that the cluster has each write.
func (s *site) keepWriting() (stop func()) {
	endpoints := []string{s.address("store-0", 2379), s.address("store-1", 2379), s.address("store-2", 2379)}
	c := must.Get(client.New(endpoints))(s.t)
	written := int64(0)
	put := func() bool {
		ctx, cancel := context.WithTimeout(s.t.Context(), waitTimeout)
		defer cancel()
		key := fmt.Sprint("written/", written)
		_, err := c.Put(ctx, key, "")
		if errors.Is(err, client.ErrUnknownOutcome) {
			_, err = c.Put(ctx, key, "")
		}
		if err != nil {
			s.t.Errorf("put %s: %v", key, err)
			return false
		}
		written++
		return true
	}
	running, end := context.WithCancel(s.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { every(running, 100*time.Millisecond, put) })
	return func() {
		defer c.Close()
		end()
		wg.Wait()
		put()
		stored := must.Get(c.Get(s.t.Context(), "written/", client.WithPrefix(), client.WithCountOnly()))(s.t)
		if stored.Count != written {
			s.t.Errorf("the cluster has %d of %d writes", stored.Count, written)
		}
	}
}
