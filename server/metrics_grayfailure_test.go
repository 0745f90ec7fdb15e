package server

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/coordd/coordd/doctor"
	"github.com/coordd/coordd/internal/test/simfs"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/vfs"
)

// The metrics and the summary of a healthy voter show a leader's slow disk while it lasts.
func TestSymptomMetrics(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		var slow [3]atomic.Bool
		var registries [3]*prometheus.Registry
		for i := range c.cfgs {
			plan := &simfs.Plan{}
			plan.Add(simfs.Fault{Op: simfs.OpSync, Hook: func(simfs.Op, string) {
				if slow[i].Load() {
					<-time.After(80 * time.Millisecond)
				}
			}})
			registries[i] = prometheus.NewRegistry()
			c.cfgs[i].FS, c.cfgs[i].Registerer = simfs.WithFaults(vfs.OS(), plan), registries[i]
		}
		sick := slices.Index(c.run().nodes, c.leader())
		n, metrics := c.nodes[(sick+1)%3], registries[(sick+1)%3]
		after := func(d time.Duration, symptoms int) {
			t.Helper()
			for end := time.Now().Add(d); time.Now().Before(end); <-time.After(100 * time.Millisecond) {
				c.tryPut(n)()
			}
			got, s := gathered(t, metrics, "coordd_symptom"), doctor.Summarize(n.Describe(t.Context()))
			if int(got) != symptoms || len(s.Faults) != symptoms {
				t.Fatalf("%v symptoms and the faults %+v, want %d", got, s.Faults, symptoms)
			}
		}
		slow[sick].Store(true)
		after(4*time.Second, 0)
		after(6*time.Second, 1)
		if delay := gathered(t, metrics, "coordd_symptom_delay_seconds"); delay < 0.08 || delay > 1 {
			t.Errorf("delay %v", delay)
		}
		slow[sick].Store(false)
		after(12*time.Second, 0)
		if moves := gathered(t, metrics, "coordd_leader_moves_total"); moves != 1 {
			t.Errorf("%v moves", moves)
		}
	})
}
