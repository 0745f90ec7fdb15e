package hosts

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/tests/cluster"
)

const (
	// ResumeLimit is the time in which service must resume. It is meant for a very busy machine.
	ResumeLimit = 2 * time.Minute
	// attemptLimit is the deadline of a call that may have to look up a name and connect first.
	attemptLimit = 20 * time.Second
	// callLimit is the deadline of other calls.
	callLimit = 5 * time.Second

	probeKey = "probe"
)

// probe tries once whether something works.
type probe func(ctx context.Context) error

// AwaitService waits until everybody can write: a new client at each member, and the CLI and the
// long-lived clients on each route. Its error names those who still cannot after [ResumeLimit].
func (d *Deployment) AwaitService() error {
	probes := map[string]probe{}
	for _, m := range d.Site.Cluster.Members {
		if !m.Running() {
			return fmt.Errorf("member %s has ended by itself: %s", m.Name, cluster.Tail(m.Log(), 5))
		}
		probes["a new client at "+m.ClientURL] = func(ctx context.Context) error { return d.putAt(ctx, m.ClientURL) }
		probes["a new client at the advertised URLs of "+m.Name] = func(ctx context.Context) error { return d.putAtAdvertised(ctx, m.Name) }
	}
	for _, r := range d.Routes {
		probes["the Go client, "+r.Name] = r.putWithNative
		probes["etcd's client, "+r.Name] = r.putWithEtcd
		probes["the CLI, "+r.Name] = r.putWithCLI
	}
	return d.await(probes)
}

// await repeats all probes side by side, each until it succeeds.
func (d *Deployment) await(probes map[string]probe) error {
	failures := make([]error, len(probes))
	var last atomic.Value
	began := time.Now()
	var busy sync.WaitGroup
	for i, name := range slices.Sorted(maps.Keys(probes)) {
		busy.Go(func() {
			if err := repeat(d.t.Context(), probes[name]); err != nil {
				failures[i] = fmt.Errorf("no service within %v for %s: %w", ResumeLimit, name, err)
			}
			last.Store(name)
		})
	}
	busy.Wait()
	if took := time.Since(began); took > attemptLimit {
		d.Logf("  waited %.1fs, longest for %s", took.Seconds(), last.Load())
	}
	return errors.Join(failures...)
}

// repeat calls a probe until it succeeds. Unlike cluster.Poll, it pauses long enough for probes that start
// a process.
func repeat(ctx context.Context, try probe) error {
	end := time.Now().Add(ResumeLimit)
	for {
		attempt, cancel := context.WithTimeout(ctx, attemptLimit)
		err := try(attempt)
		cancel()
		if err == nil || time.Now().After(end) || !sleep(ctx, time.Second) {
			return err
		}
	}
}

// sleep waits, and reports whether ctx is still alive.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}

// putAt writes with a new client.
func (d *Deployment) putAt(ctx context.Context, url string) error {
	if !strings.Contains(url, domain) {
		// An address needs no look-up. It may be that of a member before its move, so give up early.
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, callLimit)
		defer cancel()
	}
	c, err := client.New([]string{url}, client.WithTLS(d.Site.Cluster.TLS))
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.Put(ctx, probeKey, "")
	return err
}

// putAtAdvertised writes at each client URL that the cluster lists for a member.
func (d *Deployment) putAtAdvertised(ctx context.Context, member string) error {
	list, err := d.Routes[0].Native.MemberList(ctx)
	if err != nil {
		return err
	}
	var urls []string
	for _, m := range list.Members {
		if m.Name == member {
			urls = append(urls, m.ClientURLs...)
		}
	}
	if len(urls) == 0 {
		return fmt.Errorf("the cluster lists no such URL: %v", list.Members)
	}
	for _, url := range urls {
		if err := d.putAt(ctx, url); err != nil {
			return fmt.Errorf("%s: %w", url, err)
		}
	}
	return nil
}

func (r *Route) putWithNative(ctx context.Context) error {
	_, err := r.Native.Put(ctx, probeKey, "")
	return err
}

func (r *Route) putWithEtcd(ctx context.Context) error {
	// This client connects in the background, and does not repeat a call that a dead connection has taken.
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	_, err := r.Etcd.Put(ctx, probeKey, "")
	return err
}

func (r *Route) putWithCLI(context.Context) error {
	// The CLI has attemptLimit as its own deadline, and must live to print its error.
	ctx, cancel := context.WithTimeout(r.d.t.Context(), 3*attemptLimit)
	defer cancel()
	if out, err := r.Command(ctx, "put", probeKey, "cli").CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}
