package server

import (
	"strconv"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/coordd/coordd/internal/tables/quota"
)

// quotaMetric is a metric with a value for each quota.
type quotaMetric struct {
	desc  *prometheus.Desc
	kind  prometheus.ValueType
	value func(quota.Usage) (value int64, exists bool)
}

// registerQuotas registers the metrics of quotas.
func registerQuotas(r *registry, n *Node) {
	var descs []*prometheus.Desc
	desc := func(name, help string) *prometheus.Desc {
		descs = append(descs, prometheus.NewDesc(name, help, []string{"prefix"}, nil))
		return descs[len(descs)-1]
	}
	metrics := []quotaMetric{
		{desc("coordd_quota_keys", "Number of keys below a prefix that has a quota."),
			prometheus.GaugeValue, func(q quota.Usage) (int64, bool) { return q.Keys, true }},
		{desc("coordd_quota_bytes", "Size of the keys below a prefix that has a quota, with their history."),
			prometheus.GaugeValue, func(q quota.Usage) (int64, bool) { return q.Bytes, true }},
		{desc("coordd_quota_max_keys", "Maximum number of keys below a prefix."),
			prometheus.GaugeValue, func(q quota.Usage) (int64, bool) { return q.MaxKeys, q.MaxKeys > 0 }},
		{desc("coordd_quota_max_bytes", "Maximum number of bytes below a prefix."),
			prometheus.GaugeValue, func(q quota.Usage) (int64, bool) { return q.MaxBytes, q.MaxBytes > 0 }},
		{desc("coordd_quota_refusals_total",
			"Number of writes that the quota of a prefix has refused, at this member or after replication."),
			prometheus.CounterValue, func(q quota.Usage) (int64, bool) { return q.Refused, true }},
	}
	r.add(&collector{descs, func(out chan<- prometheus.Metric) {
		for _, q := range n.data.Quotas().List() {
			label := string(q.Prefix)
			if !utf8.ValidString(label) || label[0] == '"' { // so no two prefixes have the same label
				label = strconv.Quote(label)
			}
			for _, m := range metrics {
				if value, exists := m.value(q); exists {
					out <- prometheus.MustNewConstMetric(m.desc, m.kind, float64(value), label)
				}
			}
		}
	}})
}
