package hosts

import (
	"context"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
	"github.com/coordd/coordd/tests/history"
)

// Check ends the load, and fails the test if a client has observed something wrong. The faults must be
// over. If the test has already failed, the cluster may not serve, so Check then checks only the tenures.
func (l *Load) Check() {
	t := l.d.t
	serves := !t.Failed()
	l.clients.stop()
	defer l.checkTenures()
	if !serves {
		return
	}
	must.OK(t, l.awaitLocks())
	last := l.d.Site.Cluster.SameHash(t, ResumeLimit)
	must.OK(t, l.awaitWatches(last))
	l.watches.stop()
	l.checkRequests(last)
	l.checkGrants()
}

// Keys returns the last revision that the watches have received, and the keys at that revision.
func (l *Load) Keys() (int64, map[string]history.Pair) {
	rev := l.ledger.Complete()
	return rev, l.ledger.All(rev)
}

// awaitLocks waits until each way has taken a new lock on each route.
func (l *Load) awaitLocks() error {
	probes := map[string]probe{}
	for _, c := range l.duels.contenders {
		probes[c.String()] = func(ctx context.Context) error { return l.duels.takeBriefly(ctx, c, l.duels.newLock()) }
	}
	return l.d.await(probes)
}

func (l *Load) awaitWatches(rev int64) error {
	probes := map[string]probe{}
	for _, r := range l.recorders {
		probes["the watch, "+r.route.Name] = r.reached(rev)
	}
	return l.d.await(probes)
}

// checkRequests checks that the workers' requests are linearizable, and agree with the events.
func (l *Load) checkRequests(last int64) {
	t := l.d.t
	var ops []porcupine.Operation
	for _, w := range l.workers {
		ops = append(ops, w.Ops...)
		if !slices.ContainsFunc(w.Ops, func(op porcupine.Operation) bool { return op.Output.(history.Output).Known }) {
			t.Errorf("worker %d has never got an answer", w.ID)
		}
	}
	events := must.Get(history.Events(l.ledger.Changes(history.Root, history.FirstRevision, last)))(t)
	must.OK(t, history.CheckChanges(ops, events))
	resolved := must.Get(history.Resolve(ops, events))(t)
	l.ledger.Bound(resolved)
	for _, v := range history.Check(resolved, ResumeLimit) {
		if v.Result != porcupine.Ok {
			page := filepath.Join(cluster.Artifacts(t), "group"+strconv.Itoa(v.Group)+".html")
			t.Errorf("group %d is not linearizable (%s); see %s", v.Group, v.Result, page)
			must.OK(t, porcupine.VisualizePath(history.Model(), v.Info, page))
		}
	}
	t.Logf("checked %d requests and %d revisions", len(ops), last)
}

// ownerKeys returns the lives of the owner keys, by lock.
func (l *Load) ownerKeys() map[string][]history.Life {
	lives := map[string][]history.Life{}
	for _, life := range l.ledger.Lives(lockPrefix) {
		lock := path.Dir(life.Key)
		lives[lock] = append(lives[lock], life)
	}
	return lives
}

// checkGrants compares the fencing tokens with the ledger, which must be complete.
func (l *Load) checkGrants() {
	lives := l.ownerKeys()
	for lock, tenures := range l.duels.tenures {
		var grants []history.Grant
		for _, tenure := range tenures {
			grants = append(grants, tenure.Grant)
		}
		if err := history.CheckGrants(lives[lock], grants); err != nil {
			l.d.t.Errorf("%s: %v", lock, err)
		}
	}
}

// checkTenures checks that each lock has lasted as long as its holder could rely on it.
func (l *Load) checkTenures() {
	t, lives := l.d.t, l.ownerKeys()
	relied := map[string]time.Duration{} // by contender
	handovers := 0
	for _, lock := range slices.Sorted(maps.Keys(l.duels.tenures)) {
		tenures := l.duels.tenures[lock]
		if err := history.CheckTenures(lives[lock], tenures); err != nil {
			t.Errorf("%s: %v", lock, err)
		}
		for _, tenure := range tenures {
			relied[tenure.Holder] += max(tenure.Until-tenure.From, 0)
		}
		handovers += len(tenures) - 1
	}
	for _, c := range l.duels.contenders {
		if !t.Failed() && relied[c.String()] == 0 {
			t.Errorf("%s could never rely on a lock, so its promise was not tested", c)
		}
	}
	t.Logf("checked %d locks, of which %d went to a rival", len(l.duels.tenures), handovers)
}
