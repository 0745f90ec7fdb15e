package clients

import (
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
	"github.com/coordd/coordd/tests/internal/programs"
)

// TestProgramsOutliveRebuild keeps Patroni and the programs of package programs running through each kind of rebuild.
// It also runs with -short, because no other test shows that real programs resume.
func TestProgramsOutliveRebuild(t *testing.T) {
	t.Parallel()
	// The scenarios mostly wait for TTLs, so -parallel must not limit them.
	var wg sync.WaitGroup
	defer wg.Wait()
	start := func(name string, test func(*testing.T)) { wg.Go(func() { t.Run(name, test) }) }
	for name, disaster := range map[string]programs.Disaster{
		"lost quorum":       programs.LostQuorum,
		"point in time":     programs.PointInTime,
		"automatic restore": programs.AutomaticRestore,
	} {
		start(name, func(t *testing.T) {
			s := programs.New(t, programs.Config{Disaster: disaster, TTL: programs.ShortTTL})
			servers := startPair(t, s.Cluster)
			defer observe(t, servers)()
			s.Play(t)
			s.AwaitResumed(t)
			awaitPair(t, s.Cluster, servers)
			s.SameHash(t)
		})
	}
	start("keep-leases fails", func(t *testing.T) {
		s := programs.New(t, programs.Config{
			Disaster:     programs.LostQuorum,
			TTL:          programs.LongTTL,
			RebuildFlags: []string{"--keep-leases"},
		})
		s.Play(t)
		s.AwaitOverlap(t)
		s.SameHash(t)
	})
}

// startPair starts a primary and a replica.
func startPair(t *testing.T, store *cluster.Cluster) []*patroni {
	program(t, "patroni", "patroni")
	binaries := postgresBinaries(t)
	primary := newPatroni(t, "db1", binaries, store)
	replica := newPatroni(t, "db2", binaries, store)
	primary.start(t)
	become(t, primary, "/primary")
	replica.start(t)
	become(t, replica, "/replica")
	insert(t, primary, "before the rebuild", replica)
	return []*patroni{primary, replica}
}

// awaitPair waits until both servers are registered, and the one that the key of the leader names replicates to the
// other. The restored leases must have expired, so that the keys show that Patroni renews new ones.
func awaitPair(t *testing.T, store *cluster.Cluster, servers []*patroni) {
	c := store.Native(t)
	value := func(key string) string {
		if kvs := must.Get(c.Get(t.Context(), "/service/main/"+key))(t).Kvs; len(kvs) > 0 {
			return string(kvs[0].Value)
		}
		return ""
	}
	primary, replica := servers[0], servers[1]
	cluster.Eventually(t, limit, func() error {
		leader := value("leader")
		if leader == replica.name { // on a busy machine, the checks of failsafe_mode can time out during the outage
			primary, replica = replica, primary
		}
		if leader == "" || value("members/"+primary.name) == "" || value("members/"+replica.name) == "" {
			return fmt.Errorf("the leader is %q, or a server is not registered", leader)
		}
		_, primaryErr := primary.get(t, "/primary")
		_, replicaErr := replica.get(t, "/replica")
		return errors.Join(primaryErr, replicaErr)
	})
	t.Logf("%s is the primary, on timeline %d", primary.name, must.Get(primary.timeline(t))(t))
	insert(t, primary, "after the rebuild", replica)
}
