package python

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/protocol/period"
)

// These are the violations of the calls beside the lock.
var (
	errTorn     = errors.New("a transaction was applied in part")
	errLeaders  = errors.New("an observer does not have each leader once")
	errPeriod   = errors.New("a job has succeeded twice in one period")
	errOldValue = errors.New("a registration has returned to an older value")
)

// puts returns the puts of the keys that begin with a name of the run.
func (r *run) puts(history []*clientv3.Event, name string) []*clientv3.Event {
	return slices.DeleteFunc(slices.Clone(history), func(e *clientv3.Event) bool {
		return e.Type != clientv3.EventTypePut || !strings.HasPrefix(string(e.Kv.Key), r.prefix+name)
	})
}

// checkTransactions checks that each copy has the revision and the value of a result.
func (r *run) checkTransactions(history []*clientv3.Event) error {
	results := map[int64][]byte{}
	for _, e := range r.puts(history, "result") {
		results[e.Kv.ModRevision] = e.Kv.Value
	}
	copies := r.puts(history, "copy")
	for _, e := range copies {
		if !bytes.Equal(results[e.Kv.ModRevision], e.Kv.Value) {
			return fmt.Errorf("%w: %q at revision %d", errTorn, e.Kv.Value, e.Kv.ModRevision)
		}
	}
	r.d.Logf("%d transactions are whole", len(copies))
	return nil
}

// leaders returns the token of each first key of the queue in order, with 0 for an empty queue.
func (r *run) leaders(history []*clientv3.Event) []string {
	queue := map[string]int64{}
	all := []string{"0"}
	for i, e := range history {
		switch key := string(e.Kv.Key); {
		case e.Type == clientv3.EventTypeDelete:
			delete(queue, key)
		case strings.HasPrefix(key, r.prefix+"lock/"):
			queue[key] = e.Kv.CreateRevision
		}
		// Several leases can expire in one revision.
		if i+1 < len(history) && history[i+1].Kv.ModRevision == e.Kv.ModRevision {
			continue
		}
		tokens := append(slices.Sorted(maps.Values(queue)), 0)
		all = append(all, fmt.Sprint(tokens[0]))
	}
	return slices.Compact(all)
}

// awaitObservers waits until each observer has a leader that is not older than the present one.
func (r *run) awaitObservers() {
	var token int64
	for _, c := range r.contenders {
		token = max(token, r.latest(c).token)
	}
	reached := func(line string) bool { return must.Get(strconv.ParseInt(line, 10, 64))(r.t) >= token }
	for _, c := range r.living() {
		if c.kind != golang {
			r.await("the leaders of "+c.name, func() bool { return slices.ContainsFunc(r.lines(c, "leader"), reached) })
		}
	}
}

// checkObservers checks that each observer has all leaders from its first on, as far as both it and the history go.
func (r *run) checkObservers(history []*clientv3.Event) error {
	all := r.leaders(history)
	for _, c := range r.contenders {
		got := r.lines(c, "leader")
		if len(got) > 0 && got[0] == "0" {
			got = got[1:]
		}
		if len(got) == 0 || !slices.Contains(all, got[0]) {
			continue
		}
		want := all[slices.Index(all, got[0]):]
		if n := min(len(got), len(want)); !slices.Equal(got[:n], want[:n]) {
			return fmt.Errorf("%w: %s has %v instead of %v", errLeaders, c.name, got[:n], want[:n])
		}
	}
	r.d.Logf("the observers agree on %d leaders", len(all))
	return nil
}

// checkJob checks that the due times of successful runs are a period apart, less the slack.
func (r *run) checkJob(history []*clientv3.Event) error {
	var last period.Record
	runs := 0
	for _, e := range r.puts(history, "job"+period.RecordSuffix) {
		if strings.HasSuffix(string(e.Kv.Key), period.RestSuffix) {
			continue
		}
		next := must.Get(period.Parse(e.Kv.Value))(r.t)
		if next.State != period.Succeeded || next.Token == last.Token {
			continue
		}
		if next.Due.Sub(last.Due) < jobPeriod*7/8 {
			return fmt.Errorf("%w: %+v and %+v", errPeriod, last, next)
		}
		last = next
		runs++
	}
	r.d.Logf("%d runs of the job keep their period", runs)
	return nil
}

// checkRegistrations checks that the counter in each registration never falls.
func (r *run) checkRegistrations(history []*clientv3.Event) error {
	counts := map[string]int{}
	updates := r.puts(history, "service/")
	for _, e := range updates {
		key := string(e.Kv.Key)
		count := must.Get(strconv.Atoi(string(e.Kv.Value)))(r.t)
		if count < counts[key] {
			return fmt.Errorf("%w: %s has %d after %d", errOldValue, key, count, counts[key])
		}
		counts[key] = count
	}
	r.d.Logf("%d updates of registrations are in order", len(updates))
	return nil
}
