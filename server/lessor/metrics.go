package lessor

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/coordd/coordd/lease"
)

// metrics are counters of leases. Their names are those of etcd, so that dashboards keep working.
type metrics struct {
	expired, granted, revoked, renewed prometheus.Counter
	ttl                                prometheus.Histogram
}

func newMetrics() metrics {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	return metrics{
		expired: counter("etcd_debugging_server_lease_expired_total", "Number of leases that this member proposed to revoke because they expired."),
		granted: counter("etcd_debugging_lease_granted_total", "Number of leases granted."),
		revoked: counter("etcd_debugging_lease_revoked_total", "Number of leases revoked."),
		renewed: counter("etcd_debugging_lease_renewed_total", "Number of lease renewals that this member has answered as the leader."),
		ttl: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "etcd_debugging_lease_ttl_total",
			Help:    "TTLs of granted leases, in seconds.",
			Buckets: prometheus.ExponentialBuckets(1, 2, 24),
		}),
	}
}

func (m *metrics) register(to prometheus.Registerer) error {
	return errors.Join(
		to.Register(m.expired),
		to.Register(m.granted),
		to.Register(m.revoked),
		to.Register(m.renewed),
		to.Register(m.ttl),
	)
}

// count counts applied changes.
func (m *metrics) count(changes []lease.Change) {
	for _, c := range changes {
		switch c.Op {
		case lease.Granted:
			m.granted.Inc()
			m.ttl.Observe(float64(c.Lease.TTL))
		case lease.Revoked:
			m.revoked.Inc()
		}
	}
}
