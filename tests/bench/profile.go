package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"runtime/pprof"
	"time"

	"golang.org/x/sync/errgroup"
)

var unsafeInName = regexp.MustCompile(`[^\w-]+`)

// profile writes processor profiles of this process and of the members. They cover the whole seconds
// of the measured time, and at least one. It also writes each member's allocations since its start.
func (t *trial) profile(ctx context.Context) error {
	seconds := max(1, int(t.time/time.Second))
	write := func(name string, profile []byte) error {
		return os.WriteFile(t.fileOf(t.profiles, name), profile, 0o644)
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		var profile bytes.Buffer
		if err := pprof.StartCPUProfile(&profile); err != nil {
			return err
		}
		err := sleep(ctx, time.Duration(seconds)*time.Second)
		pprof.StopCPUProfile()
		return errors.Join(err, write("generator.cpu", profile.Bytes()))
	})
	if !t.system.pages {
		return g.Wait()
	}
	for _, m := range t.nodes {
		g.Go(func() error {
			name := "follower-" + m.name
			if t.system.leads(ctx, m) {
				name = "leader"
			}
			cpu, err1 := m.fetch(ctx, fmt.Sprintf("/debug/pprof/profile?seconds=%d", seconds))
			allocs, err2 := m.fetch(ctx, "/debug/pprof/allocs")
			if err := errors.Join(err1, err2); err != nil {
				return err
			}
			return errors.Join(write(name+".cpu", cpu), write(name+".allocs", allocs))
		})
	}
	return g.Wait()
}
