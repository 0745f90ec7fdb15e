package server

// Metrics need no login, and a prefix often names a tenant. So they describe only the fullest quota, without a label. A
// hash of the prefix would let anybody test guessed names.

import (
	"cmp"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/coordd/coordd/api/coorddpb"
)

// registerQuotas registers the metrics of quotas.
func registerQuotas(r *registry, n *Node) {
	list := func() []*coorddpb.Quota { return n.data.Quotas().List() }
	r.add(fullestQuota(list, "keys", "Number of keys", (*coorddpb.Quota).GetKeys, (*coorddpb.Quota).GetMaxKeys))
	r.add(fullestQuota(list, "bytes", "Size of the keys and their history",
		(*coorddpb.Quota).GetBytes, (*coorddpb.Quota).GetMaxBytes))
	r.add(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "coordd_quota_refusals_total",
		Help: "Number of writes that the quotas of prefixes have refused, at this member or after replication.",
	}, func() float64 { return float64(n.data.Quotas().Refused()) }))
}

// fullestQuota returns the usage and the limit of the quota that is nearest to its limit of a unit. Both are absent if
// no quota has such a limit.
func fullestQuota(list func() []*coorddpb.Quota, unit, what string, used, limit func(*coorddpb.Quota) int64) *collector {
	prefix := "the prefix that is nearest to its limit of " + unit + "."
	usedDesc := prometheus.NewDesc("coordd_quota_"+unit, what+" below "+prefix, nil, nil)
	limitDesc := prometheus.NewDesc("coordd_quota_max_"+unit, "Maximum number of "+unit+" below "+prefix, nil, nil)
	share := func(q *coorddpb.Quota) float64 { return float64(used(q)) / float64(limit(q)) }
	return &collector{[]*prometheus.Desc{usedDesc, limitDesc}, func(out chan<- prometheus.Metric) {
		limited := slices.DeleteFunc(list(), func(q *coorddpb.Quota) bool { return limit(q) == 0 })
		if len(limited) == 0 {
			return
		}
		q := slices.MaxFunc(limited, func(a, b *coorddpb.Quota) int { return cmp.Compare(share(a), share(b)) })
		out <- prometheus.MustNewConstMetric(usedDesc, prometheus.GaugeValue, float64(used(q)))
		out <- prometheus.MustNewConstMetric(limitDesc, prometheus.GaugeValue, float64(limit(q)))
	}}
}
