// Package checks adds the findings of coordd doctor to the metrics of a program that embeds a member:
//
//	cfg.Checks = checks.Metrics
//
// docs/monitoring.md describes the metrics and their alerts. They have no names of users or keys.
//
// A scrape returns the result of the last evaluation, and starts the next one if none has begun within a minute. So it
// never waits, and a member that nobody scrapes does no work. Each evaluation has a goroutine, which ends within
// seconds, and at most one runs at a time. collector.mu guards the result.
package checks

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/internal/operator/doctor"
)

const (
	interval = time.Minute     // at least, between the starts of two evaluations
	maxAge   = 5 * time.Minute // of a result whose counts are exported
)

var (
	findings = prometheus.NewDesc("coordd_findings",
		"Number of findings of coordd doctor for the cluster, as this member sees it. Missing without a recent evaluation.", []string{"check", "severity"}, nil)
	covers = prometheus.NewDesc("coordd_findings_covered_by",
		"1 for each alert that reports the same fault as a check with findings.", []string{"check", "alertname"}, nil)
	age = prometheus.NewDesc("coordd_findings_age_seconds",
		"Time since the last evaluation of the checks that succeeded, or else since the start of the member.", nil, nil)
)

// Metrics returns the collector of the findings, and is the value for embed.Config.Checks.
func Metrics(describe func(context.Context) (*coorddpb.DescribeResponse, error)) prometheus.Collector {
	return &collector{describe: describe, ended: time.Now()}
}

type collector struct {
	describe func(context.Context) (*coorddpb.DescribeResponse, error)

	mu      sync.Mutex
	running bool
	began   time.Time           // start of the last evaluation
	ended   time.Time           // end of the last one that succeeded
	counts  []prometheus.Metric // its result, which never changes
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(to chan<- *prometheus.Desc) {
	to <- findings
	to <- covers
	to <- age
}

// Collect implements prometheus.Collector.
func (c *collector) Collect(to chan<- prometheus.Metric) {
	c.mu.Lock()
	if !c.running && time.Since(c.began) >= interval {
		c.running, c.began = true, time.Now()
		go c.evaluate()
	}
	counts, old := c.counts, time.Since(c.ended)
	c.mu.Unlock()
	to <- prometheus.MustNewConstMetric(age, prometheus.GaugeValue, old.Seconds())
	if old <= maxAge {
		for _, m := range counts {
			to <- m
		}
	}
}

// evaluate examines the cluster once. After an error, the last result keeps aging.
func (c *collector) evaluate() {
	ctx, cancel := context.WithTimeout(context.Background(), interval)
	defer cancel()
	d, err := c.describe(ctx)
	counts := count(doctor.Examine([]doctor.Answer{{Description: d}}, nil))
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running = false; err == nil {
		c.counts, c.ended = counts, time.Now()
	}
}

// count returns the metrics for some findings.
func count(found []doctor.Finding) (all []prometheus.Metric) {
	counts := map[[2]string]float64{}
	for _, f := range found {
		counts[[2]string{f.Check, string(f.Severity)}]++
	}
	for _, check := range doctor.Checks {
		total := 0.0
		for _, severity := range check.Severities {
			labels := [2]string{check.Name, string(severity)}
			all = append(all, prometheus.MustNewConstMetric(findings, prometheus.GaugeValue, counts[labels], labels[:]...))
			total += counts[labels]
		}
		for alert := range strings.FieldsSeq(check.Alerts) {
			if total > 0 {
				all = append(all, prometheus.MustNewConstMetric(covers, prometheus.GaugeValue, 1, check.Name, "Coordd"+alert))
			}
		}
	}
	return all
}
