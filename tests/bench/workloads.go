package main

import (
	"context"
	"fmt"
	"slices"
	"syscall"
)

// workload is one kind of load.
type workload struct {
	name, about string
	kind        kind
	run         runner
}

type runner func(ctx context.Context, t *trial) (figures, error)

// kind is a set of properties of a workload.
type kind int

const (
	ofServer kind = 1 << iota // does not depend on the client, so only the first system with a server runs it
	ofQuorum                  // needs a quorum while a member is down
	large                     // writes gigabytes, so it runs only if it is named

	plain kind = 0
	kube       = ofServer | large // uses etcd's client, as API servers do
)

// workloads run in this order. Those that restart members of ZooKeeper come last.
var workloads = []workload{
	{"put-1", "1 worker puts", plain, puts(1, 1)},
	{"trickle", "1 worker puts ten times a second", ofServer, trickle},
	{"rest", "a new cluster gets no requests", ofServer, rest},
	{"put-64", "64 workers on 9 conns put", plain, puts(64, 9)},
	{"put-512", "512 workers on 16 conns put", plain, puts(512, 16)},
	{"get-64", "64 workers on 9 conns read linearizably", plain, gets(64, 9, false)},
	{"get-512", "512 workers on 16 conns read linearizably", plain, gets(512, 16, false)},
	{"sget-64", "64 workers on 9 conns read serializably", plain, gets(64, 9, true)},
	{"mixed-64", "64 workers make 80 % linearizable reads and 20 % puts", plain, mixed},
	{"txn-64", "64 workers put keys if they exist", plain, txns},
	{"range-1000", "8 workers read 1,000 keys in each call", plain, ranges},
	{"page-500", "8 workers read pages of 500 of many keys", plain, pages},
	{"count", "8 workers count many keys", plain, counts},
	{"fanout", "1,000 watchers on 50 conns get each put; the rate is that of events", plain, fanout},
	{"watch-many", "10,000 watchers on 50 conns get the puts of one key each", plain, watchMany},
	{"lease", "64 workers grant a lease, attach a key, and revoke the lease", plain, leases},
	{"keepalive", "64 workers renew 2,000 leases", plain, keepalives},
	{"lock", "32 workers contend for one lock of the Lock service", plain, locks},
	{"snapshot", "the leader streams a snapshot of many keys", plain, snapshot},
	{"put-defrag", "8 workers put slowly while the leader defragments many keys", plain, disturbed(defragment)},
	{"put-compact", "8 workers put slowly while one old revision of many keys is compacted", ofServer, disturbed(compact)},
	{"sustained", "512 workers put at half of their highest rate, with a compaction every -compact", large, sustained},
	{"restart", "time until all members serve many keys after SIGKILL", ofServer, restart(syscall.SIGKILL, false)},
	{"restart-term", "like restart, after SIGTERM", ofServer, restart(syscall.SIGTERM, false)},
	{"restart-cold", "like restart, without the members' files in the page cache", ofServer, restart(syscall.SIGKILL, true)},
	{"failover", "pause after SIGKILL of the leader, for a client that knows all members", ofQuorum, failover(false)},
	{"failover-one", "like failover, for a client that knows one follower", ofQuorum, failover(true)},
	{"rolling", "longest pause while each member restarts after SIGTERM, the leader first", ofQuorum, rolling},
	{"kills", "32 workers count with puts while random members are killed and restarted", ofQuorum, kills},
	{"kube", "-nodes Kubernetes nodes write at their real rates", kube, kubePaced},
	{"kube-max", "like kube, with more and more nodes until writes or watches take over 1 s", kube, kubeMax},
	{"kube-busy", "250 workers make the writes of kube without a pause", kube, kubeBusy(busyMix)},
	{"kube-light", "like kube-busy, with few and small pods", kube, kubeBusy(lightMix)},
	{"kube-replay", "like kube-busy; then the archive of the system archiving is replayed", kube, kubeReplay},
	{"kube-join", "a member with -mb of pods is replaced during -puts updates per second", kube | ofQuorum, kubeJoin},
	{"kube-day", "like kube-join, after compaction, defragmentation, backup and an outage", kube, kubeDay},
}

// selectWorkloads returns the workloads with these names.
func selectWorkloads(names []string, members int) ([]workload, error) {
	wanted := map[string]bool{}
	for _, name := range names {
		switch {
		case name == "table":
			for _, r := range summaryRows {
				wanted[r.workload] = true
			}
		case name == "all" || slices.ContainsFunc(workloads, func(w workload) bool { return w.name == name }):
			wanted[name] = true
		default:
			return nil, fmt.Errorf("unknown workload %q; see -help", name)
		}
	}
	var selected []workload
	for _, w := range workloads {
		if !wanted[w.name] && (!wanted["all"] || w.kind&large != 0) {
			continue
		}
		if w.kind&ofQuorum != 0 && members < 3 {
			return nil, fmt.Errorf("workload %s needs at least 3 members; change -members or -workloads", w.name)
		}
		selected = append(selected, w)
	}
	return selected, nil
}
