package proxy

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
)

// metrics are the metrics of a proxy. The first five have the names of etcd's proxy.
type metrics struct {
	hits, keys, misses, watchers prometheus.Gauge
	events                       prometheus.Counter
	feeds                        prometheus.Gauge
}

// newMetrics returns the metrics of a proxy in a registry of their own.
func newMetrics() (*metrics, *prometheus.Registry) {
	gauge := func(name, help string) prometheus.Gauge {
		return prometheus.NewGauge(prometheus.GaugeOpts{Name: name, Help: help})
	}
	m := &metrics{
		hits:     gauge("etcd_grpc_proxy_cache_hits_total", "Number of serializable reads that the proxy answered itself."),
		keys:     gauge("etcd_grpc_proxy_cache_keys_total", "Number of answers in the cache for serializable reads."),
		misses:   gauge("etcd_grpc_proxy_cache_misses_total", "Number of serializable reads that the cluster answered."),
		watchers: gauge("etcd_grpc_proxy_watchers_coalescing_total", "Number of watches of clients."),
		events: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "etcd_grpc_proxy_events_coalescing_total",
			Help: "Number of events that the cluster would have had to send without the proxy.",
		}),
		feeds: gauge("coordd_proxy_cluster_watches", "Number of watches that the proxy has at the cluster for those of its clients."),
	}
	r := prometheus.NewRegistry()
	r.MustRegister(m.hits, m.keys, m.misses, m.watchers, m.events, m.feeds,
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m, r
}
