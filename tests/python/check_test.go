package python

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/internal/test/must"
)

// These are the violations.
var (
	errOverlap = errors.New("two holders have worked at once")
	errStale   = errors.New("a stale write has succeeded")
	errTwice   = errors.New("a write was applied twice")
	errEvents  = errors.New("a watch does not have each event once")
)

// tenure is the work under one fencing token.
type tenure struct {
	holder   string
	token    int64
	shared   bool
	from, to time.Duration
}

// tenures returns the work of a contender in order. The word is that of its lines, "work" or "read".
func (r *run) tenures(c *contender, word string) (all []tenure) {
	for _, line := range r.lines(c, word) {
		next := tenure{holder: c.name, shared: word == "read"}
		must.Get(fmt.Sscan(line, &next.token, &next.from))(r.t)
		if len(all) == 0 || all[len(all)-1].token != next.token {
			all = append(all, next)
		}
		all[len(all)-1].to = next.from
	}
	return all
}

// latest returns the token and the time of a contender's last work, or the zero value.
func (r *run) latest(c *contender) (last tenure) {
	if lines := r.lines(c, "work"); len(lines) > 0 {
		must.Get(fmt.Sscan(lines[len(lines)-1], &last.token, &last.to))(r.t)
	}
	return last
}

// check returns the first violation of each check so far.
func (r *run) check() error {
	history := r.history(r.mark())
	return errors.Join(
		r.checkWork(),
		r.checkWrites(history),
		r.checkWatches(history),
		r.checkTransactions(history),
		r.checkObservers(history),
		r.checkJob(history),
		r.checkRegistrations(history),
	)
}

// history returns the events of the run up to a mark, as etcd's client sees them.
func (r *run) history(mark int64) (all []*clientv3.Event) {
	for resp := range r.d.Routes[direct].Etcd.Watch(r.limited(), r.prefix, clientv3.WithPrefix(), clientv3.WithRev(r.first)) {
		must.OK(r.t, resp.Err())
		for _, e := range resp.Events {
			all = append(all, e)
			if e.Kv.ModRevision == mark {
				return all
			}
		}
	}
	r.t.Fatal("cannot read the history")
	return nil
}

// checkWork checks that only readers have worked at the same time.
func (r *run) checkWork() error {
	var all []tenure
	for _, c := range r.contenders {
		all = slices.Concat(all, r.tenures(c, "work"), r.tenures(c, "read"))
	}
	slices.SortFunc(all, func(a, b tenure) int { return cmp.Compare(a.token, b.token) })
	// The writer is the last exclusive holder, and the latest is the holder of any kind that has worked last.
	var writer, latest tenure
	for _, next := range all {
		previous := latest
		if next.shared {
			previous = writer
		}
		if next.from <= previous.to || next.token == previous.token {
			return fmt.Errorf("%w: %+v and %+v", errOverlap, previous, next)
		}
		if r.revoked[next.token] {
			continue
		}
		if !next.shared {
			writer = next
		}
		if next.to > latest.to {
			latest = next
		}
	}
	r.d.Logf("%d tenures do not overlap", len(all))
	return nil
}

// checkWrites checks that each write has the token of the oldest key in the queue at its revision.
func (r *run) checkWrites(history []*clientv3.Event) error {
	queue := map[string]int64{}
	written := map[string]bool{}
	for _, e := range history {
		key := strings.TrimPrefix(string(e.Kv.Key), r.prefix)
		value := string(e.Kv.Value)
		switch {
		case e.Type == clientv3.EventTypeDelete:
			delete(queue, key)
		case strings.HasPrefix(key, "lock/"):
			queue[key] = e.Kv.CreateRevision
		case key == "result":
			tokens := slices.Sorted(maps.Values(queue))
			if len(tokens) == 0 || !strings.HasPrefix(value, fmt.Sprint(tokens[0], " ")) {
				return fmt.Errorf("%w: %q at revision %d, with the queue %v", errStale, value, e.Kv.ModRevision, tokens)
			}
			if written[value] {
				return fmt.Errorf("%w: %q at revision %d", errTwice, value, e.Kv.ModRevision)
			}
			written[value] = true
		}
	}
	r.d.Logf("%d fenced writes are in order", len(written))
	return nil
}

// checkWatches checks that each watch has the whole history, or its beginning if the contender was killed.
func (r *run) checkWatches(history []*clientv3.Event) error {
	for _, c := range r.contenders {
		if c.kind == golang {
			continue
		}
		r.await("the events of "+c.name, func() bool { return c.killed || len(r.lines(c, "event")) >= len(history) })
		got := r.lines(c, "event")
		for i, e := range history[:min(len(got), len(history))] {
			if want := fmt.Sprintf("%d %s", e.Kv.ModRevision, e.Kv.Key); got[i] != want {
				return fmt.Errorf("%w: %s has %q instead of %q", errEvents, c.name, got[i], want)
			}
		}
	}
	r.d.Logf("the watches have %d events", len(history))
	return nil
}
