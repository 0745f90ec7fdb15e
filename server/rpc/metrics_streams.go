package rpc

import (
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// streamMetrics are the metrics of Watch and LeaseKeepAlive streams. Names are as in etcd.
type streamMetrics struct {
	events   prometheus.Counter
	failures *prometheus.CounterVec
	send     prometheus.Histogram // responses with events
	perEvent prometheus.Histogram
	control  prometheus.Histogram // answers to requests
	progress prometheus.Histogram
}

func newStreamMetrics(to prometheus.Registerer) (*streamMetrics, error) {
	seconds := func(what, help string) prometheus.Histogram {
		return prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "etcd_debugging_server_watch_send_loop_" + what + "_seconds",
			Help:    help,
			Buckets: prometheus.ExponentialBuckets(0.001, 2, 14),
		})
	}
	m := &streamMetrics{
		events: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "etcd_debugging_mvcc_events_total",
			Help: "Number of events sent to watchers.",
		}),
		failures: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "etcd_network_server_stream_failures_total",
			Help: "Number of streams that failed. Streams that the client cancelled are not included.",
		}, []string{"Type", "API"}),
		send: seconds("watch_stream_duration", "Time to send a watch response with events."),
		perEvent: seconds("watch_stream_duration_per_event",
			"Time to send a watch response, divided by its number of events."),
		control:  seconds("control_stream_duration", "Time to send an answer to a request on a watch stream."),
		progress: seconds("progress_duration", "Time to send a progress notification."),
	}
	var err error
	for _, c := range []prometheus.Collector{m.events, m.failures, m.send, m.perEvent, m.control, m.progress} {
		err = errors.Join(err, to.Register(c))
	}
	return m, registered(err)
}

// sent records a response on a watch stream. See watchOptions.OnSend.
func (m *streamMetrics) sent(events int, progress bool, took time.Duration) {
	switch {
	case events > 0:
		m.events.Add(float64(events))
		m.send.Observe(took.Seconds())
		m.perEvent.Observe(took.Seconds() / float64(events))
	case progress:
		m.progress.Observe(took.Seconds())
	default:
		m.control.Observe(took.Seconds())
	}
}

// failed returns a function that records the failure of a stream. api is "watch" or
// "lease-keepalive".
func (m *streamMetrics) failed(api string) func(sending bool) {
	return func(sending bool) {
		typ := "receive"
		if sending {
			typ = "send"
		}
		m.failures.WithLabelValues(typ, api).Inc()
	}
}
