// TestMatrix runs each feature on each path. It is in this package because only here can commands use a network in
// memory.
//
// A path is a way from a program to a cluster. A site is a cluster with the proxies of one path. A cell is one feature
// on one path, and a subtest:
//
//	go test ./cmd/coordd/ctl -run TestMatrix/tenant,proxy/semaphore
//
// The cells of a path share a site, and run one after another in virtual time. Each starts without leases, history or
// keys below app/. A client outside of the path watches all keys, and fails the cell if any other key changes, even for
// a moment.

package ctl_test

import (
	"sync"
	"testing"
	"testing/synctest"

	"github.com/coordd/coordd/internal/test/testenv"
)

var paths = []path{
	{name: "direct"},
	{name: "embedded", embedded: true},
	{name: "namespace", namespace: "shop/"},
	{name: "tenant", user: tenant},
	{name: "replica", replica: true},
	{name: "proxy", proxy: true},
	{name: "nsproxy", proxy: true, proxyNamespace: "shop/"},
	{name: "gateway", gateway: true},

	{name: "embedded,namespace", embedded: true, namespace: "shop/"},
	{name: "embedded,tenant", embedded: true, user: tenant},
	{name: "embedded,replica", embedded: true, replica: true},
	{name: "namespace,tenant", namespace: "shop/", user: tenant},
	{name: "namespace,replica", namespace: "shop/", replica: true},
	{name: "namespace,proxy", namespace: "shop/", proxy: true},
	{name: "namespace,nsproxy", namespace: "eu/", proxy: true, proxyNamespace: "shop/"},
	{name: "namespace,gateway", namespace: "shop/", gateway: true},
	{name: "tenant,replica", user: tenant, replica: true},
	{name: "tenant,proxy", user: tenant, proxy: true},
	{name: "tenant,nsproxy", user: tenant, proxy: true, proxyNamespace: "shop/"},
	{name: "tenant,gateway", user: tenant, gateway: true},
	{name: "proxy,replica", proxy: true, replica: true},
	{name: "nsproxy,replica", proxy: true, proxyNamespace: "shop/", replica: true},
	{name: "gateway,replica", gateway: true, replica: true},
	{name: "gateway,proxy", gateway: true, proxy: true},
	{name: "gateway,nsproxy", gateway: true, proxy: true, proxyNamespace: "shop/"},
}

// feature is a row of the matrix.
type feature struct {
	name        string
	run         func(x *cell)
	unsupported limits // the first one that concerns a path applies
	alsoWrites  string // a prefix besides app/
	ownSite     bool   // it changes the cluster for good
	archived    bool   // it gets its own site, with a continuous archive
	realTime    bool   // it starts processes; it gets its own site, and must not depend on speed
}

// limit describes paths on which a feature must fail, with a part of the error.
type limit struct {
	concerns func(path) bool
	text     string
}

type limits []limit

var (
	forTenants   = limit{func(p path) bool { return p.user == tenant }, "permission denied"}
	inNamespaces = limit{func(p path) bool { return p.prefix() != "" }, "is not supported in a namespace; use a client without one"}
	atReplicas   = limit{func(p path) bool { return p.replica }, "not leader"}
	// Such a namespace belongs to one connection.
	inEmbeddedNamespaces = limit{func(p path) bool { return p.embedded && p.namespace != "" }, "outside of the namespace"}
	// A namespace can move keys with fixed names into the prefix of a tenant.
	forBareTenants = limit{func(p path) bool { return p.user == tenant && p.prefix() == "" }, "permission denied"}
)

var features = []feature{
	// Keys, watches and leases.
	{name: "keys", run: keys},
	{name: "keys, open ranges", run: openRanges, unsupported: limits{forBareTenants}},
	{name: "keys, concurrent", run: concurrentPuts},
	{name: "keys, timed out", run: putTimesOut},
	{name: "keys, partial rights", run: keysWithPartialRights},
	{name: "keys, full quota", run: keysAtFullQuota},
	{name: "txn", run: txn},
	{name: "scan", run: scan},
	{name: "times", run: times},
	{name: "compact", run: compact, unsupported: limits{forTenants}},
	{name: "watch", run: watch},
	{name: "watch, outage", run: watchInOutage},
	{name: "watch, quiet beside busy", run: quietWatch},
	{name: "lease", run: lease},
	{name: "lease, expiry", run: expiry},

	// The client itself, and administration.
	{name: "endpoints", run: endpoints, unsupported: limits{inEmbeddedNamespaces}},
	{name: "conn", run: borrowedConn},
	{name: "drain", run: drain},
	{name: "status", run: memberStatus},
	{name: "describe", run: describe, unsupported: limits{inNamespaces}},
	{name: "activity", run: activity, unsupported: limits{inNamespaces, forTenants}},
	{name: "hash", run: hash, unsupported: limits{forTenants}},
	{name: "defragment", run: defragment, unsupported: limits{forTenants}},
	{name: "snapshot", run: snapshot, unsupported: limits{forTenants}},
	{name: "alarms", run: alarms, unsupported: limits{forTenants}},
	{name: "downgrade", run: downgrade, unsupported: limits{forTenants}},
	{name: "members", run: members, ownSite: true, unsupported: limits{forTenants}},
	{name: "move leader", run: moveLeader, ownSite: true, unsupported: limits{forTenants, atReplicas}},
	{name: "users", run: usersAndRoles, unsupported: limits{forTenants}},
	{name: "authentication", run: authentication, unsupported: limits{forTenants}},
	{name: "generations", run: generations, unsupported: limits{inNamespaces, forTenants}},
	{name: "quotas, list", run: listQuotas, unsupported: limits{inNamespaces}},
	{name: "quotas, set", run: setQuota, unsupported: limits{inNamespaces, forTenants}},
	{name: "owners, list", run: listOwners, unsupported: limits{inNamespaces}},
	{name: "owners, isolate", run: isolateLeases, unsupported: limits{inNamespaces, forTenants}},

	// Locks, and what builds on them.
	{name: "lock service", run: lockService},
	{name: "mutex", run: handOver(mutex)},
	{name: "mutex, timed out", run: timeOut(mutex)},
	{name: "mutex, partial rights", run: partialRights(mutex)},
	{name: "rwmutex", run: readersAndWriter},
	{name: "rwmutex, timed out", run: timeOut(writer)},
	{name: "rwmutex, partial rights", run: partialRights(writer)},
	{name: "semaphore", run: handOver(semaphore)},
	{name: "semaphore, timed out", run: timeOut(semaphore)},
	{name: "semaphore, partial rights", run: partialRights(semaphore)},
	{name: "semaphore, limit and delay", run: limitAndDelay},
	{name: "election", run: handOver(election)},
	{name: "election, timed out", run: timeOut(election)},
	{name: "election, partial rights", run: partialRights(election)},
	{name: "election, observed", run: observe},
	{name: "locker", run: syncLocker},
	{name: "lead", run: lead},
	{name: "periodic job", run: periodicJob},
	{name: "stm", run: stm},
	{name: "group", run: shards},
	{name: "barrier", run: barrier},
	{name: "double barrier", run: doubleBarrier},
	{name: "queues", run: queues},
	{name: "job queue", run: jobQueue},

	// The other packages below client.
	{name: "cache", run: cached},
	{name: "typed value", run: typedValue},
	{name: "typed map", run: typedMap},
	{name: "ordering", run: ordered},
	{name: "discovery, srv", run: srvRecords, unsupported: limits{inEmbeddedNamespaces}},
	{name: "discovery, registry", run: registry, alsoWrites: "/_etcd/registry/", unsupported: limits{forBareTenants}},
	{name: "leasing", run: leasedKeys},
	{name: "leasing, timed out", run: leasingTimesOut},
	{name: "leasing, partial rights", run: leasingWithPartialRights},
	{name: "leasing, full quota", run: leasingAtFullQuota},
	{name: "mirror, out", run: mirrorOut},
	{name: "mirror, in", run: mirrorIn, alsoWrites: "\x00mirror/"},
	{name: "mirror, overlap", run: mirrorOverlap},
	{name: "mirror, progress in source", run: progressInSource},
	{name: "mirror, rebuilt source", run: rebuiltSource},

	// Commands.
	{name: "cli keys", run: cliKeys},
	{name: "cli keys, timed out", run: cliPutTimesOut},
	{name: "cli partial rights", run: cliPartialRights},
	{name: "cli txn", run: cliTxn},
	{name: "cli ls", run: cliLs},
	{name: "cli watch", run: cliWatch},
	{name: "cli history", run: cliHistory},
	{name: "cli compaction", run: cliCompaction, unsupported: limits{forTenants}},
	{name: "cli lease", run: cliLease},
	{name: "cli lease owners", run: cliOwners, unsupported: limits{inNamespaces}},
	{name: "cli lease isolate", run: cliIsolate, unsupported: limits{inNamespaces, forTenants}},
	{name: "cli lock", run: cliLock},
	{name: "cli lock, partial rights", run: cliLockWithPartialRights},
	{name: "cli lock, command", run: cliLockCommand, realTime: true},
	{name: "cli locks", run: cliLocks},
	{name: "cli elect", run: cliElect},
	{name: "cli elect, command", run: cliElectCommand, realTime: true},
	{name: "cli run", run: cliRun, realTime: true},
	{name: "cli dump and load", run: cliDumpAndLoad},
	{name: "cli dump, forbidden", run: cliForbiddenDump},
	{name: "cli revert", run: cliRevert},
	{name: "cli revert, snapshot", run: cliRevertFromSnapshot},
	{name: "cli revert, archive", run: cliRevertFromArchive, archived: true},
	{name: "cli make-mirror", run: cliMirror},
	{name: "cli render", run: cliRender},
}

func TestMatrix(t *testing.T) {
	for _, p := range paths {
		t.Run(p.name, func(t *testing.T) {
			if p.name != "direct" {
				testenv.SkipLong(t)
			}
			t.Parallel()
			runPath(t, p)
		})
	}
}

// runPath runs the cells of a path. synctest allows no subtests in a bubble, so they run outside, and send their
// features into it. Its clock stands still between two cells.
func runPath(t *testing.T, p path) {
	requests := make(chan feature)
	results := make(chan error)
	bubbleEnded := make(chan struct{})
	subtest := func(t *testing.T, f feature) error {
		if f.realTime {
			return runCell(t, startSite(t, p), f)
		}
		select {
		case requests <- f:
			return <-results
		case <-bubbleEnded:
			t.Skip("the site has not started")
			return nil
		}
	}
	var subtests sync.WaitGroup
	subtests.Go(func() {
		defer close(requests)
		for _, f := range features {
			t.Run(f.name, func(t *testing.T) {
				if err := subtest(t, f); err != nil {
					t.Error(err)
				} else if text := f.refusal(p); text != "" {
					t.Log("unsupported:", text)
				}
			})
		}
	})
	defer subtests.Wait()
	defer close(bubbleEnded)
	synctest.Test(t, func(t *testing.T) {
		shared := startSite(t, p)
		shared.other = startSite(t, path{})
		for f := range requests {
			synctest.Wait() // for the rest of the previous cell, and for timers of this instant
			results <- runCell(t, shared, f)
		}
	})
}

// refusal returns a part of the error that the feature must get on a path, or "" if it is supported there.
func (f feature) refusal(p path) string {
	for _, l := range f.unsupported {
		if l.concerns(p) {
			return l.text
		}
	}
	return ""
}
