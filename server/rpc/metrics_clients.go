package rpc

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/coordd/coordd/server/lock"
)

// newRefused returns the metric of calls that exceeded a limit for one client.
func newRefused(to prometheus.Registerer) (*prometheus.CounterVec, error) {
	refused := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "coordd_client_calls_refused_total",
		Help: "Number of calls refused because of a limit for one client, by the flag of the limit.",
	}, []string{"flag"})
	for _, flag := range []string{callsFlag, rateFlag, workFlag, leasesFlag} {
		refused.WithLabelValues(flag) // export the value 0
	}
	return refused, registered(to.Register(refused))
}

// registerLocks registers the metric of callers that wait for a lock or to lead.
func registerLocks(to prometheus.Registerer, locks *lock.Service) error {
	return registered(to.Register(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "coordd_lock_waiting_calls",
		Help: "Number of calls that wait for a lock, or to lead an election.",
	}, func() float64 { return float64(locks.Waiting()) })))
}

// registered returns the error for a failed registration of metrics.
func registered(err error) error {
	if err != nil {
		return fmt.Errorf("rpc: register metrics: %w (each set of services in a program needs its own registerer)", err)
	}
	return nil
}
