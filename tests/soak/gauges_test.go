//go:build linux

package soak

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
	"github.com/coordd/coordd/tests/hosts"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

// reading is what the survivor reports of itself.
type reading struct {
	heap    int64
	metrics map[string]*dto.MetricFamily
}

type gauge struct {
	name string
	read func(reading) int64
	rule rule
}

// gaugesFor returns the gauges for a run of this length.
func gaugesFor(length time.Duration) []gauge {
	return []gauge{
		{"heap", func(r reading) int64 { return r.heap }, heapRule(length)},
		{"goroutines", valueOf("go_goroutines"), byQuarters(20)},
		{"files", valueOf("os_fd_used"), byQuarters(5)},
		{"series", countSeries, byQuarters(20)},
	}
}

func valueOf(name string) func(reading) int64 {
	return func(r reading) int64 { return int64(r.metrics[name].GetMetric()[0].GetGauge().GetValue()) }
}

func countSeries(r reading) (count int64) {
	for _, family := range r.metrics {
		count += int64(len(family.GetMetric()))
	}
	return count
}

// sample is the state of the survivor at one time.
type sample struct {
	taken  time.Time
	values []int64           // one for each gauge
	files  map[string][]byte // profiles and metrics, which show what has grown
}

// monitor takes samples of the survivor.
type monitor struct {
	client  *http.Client
	url     string
	gauges  []gauge
	samples []sample
}

// takeSample adds a sample, unless a fault keeps the survivor from answering.
func (m *monitor) takeSample(ctx context.Context) error {
	s := sample{taken: time.Now(), files: map[string][]byte{}}
	for _, page := range []struct{ file, path string }{
		{"goroutines.pprof", "/debug/pprof/goroutine"},
		{"heap.pprof", "/debug/pprof/heap?gc=1"},
		{"metrics.txt", "/metrics"},
	} {
		body, err := m.get(ctx, page.path)
		if err != nil {
			return err
		}
		s.files[page.file] = body
	}
	families, err := parseMetrics(s.files["metrics.txt"])
	if err != nil {
		return err
	}
	heap, err := m.liveHeap(ctx)
	if err != nil {
		return err
	}
	for _, g := range m.gauges {
		s.values = append(s.values, g.read(reading{heap, families}))
	}
	m.samples = append(m.samples, s)
	return nil
}

// metric returns the current value of a metric without labels.
func (m *monitor) metric(t *testing.T, name string) int64 {
	var text []byte
	cluster.Eventually(t, hosts.ResumeLimit, func() (err error) {
		text, err = m.get(t.Context(), "/metrics")
		return err
	})
	return valueOf(name)(reading{metrics: must.Get(parseMetrics(text))(t)})
}

func parseMetrics(text []byte) (map[string]*dto.MetricFamily, error) {
	parser := expfmt.NewTextParser(model.LegacyValidation)
	return parser.TextToMetricFamilies(bytes.NewReader(text))
}

// liveHeap returns the size of the heap right after a garbage collection, which only the text of the profile
// has. A metric would include the garbage of writing a profile, and that grows with the age of the process.
func (m *monitor) liveHeap(ctx context.Context) (size int64, err error) {
	text, err := m.get(ctx, "/debug/pprof/heap?gc=1&debug=1")
	if err != nil {
		return 0, err
	}
	_, rest, _ := bytes.Cut(text, []byte("\n# HeapAlloc = "))
	_, err = fmt.Fscan(bytes.NewReader(rest), &size)
	return size, err
}

func (m *monitor) get(ctx context.Context, path string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, m.url+path, nil)
	if err != nil {
		return nil, err
	}
	response, err := m.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", path, response.Status)
	}
	return io.ReadAll(response.Body)
}

// newest describes the last sample.
func (m *monitor) newest() (text string) {
	for i, g := range m.gauges {
		text += fmt.Sprintf(" %s=%d", g.name, m.samples[len(m.samples)-1].values[i])
	}
	return text
}

// unsteady returns the names of the gauges that break their rule.
func (m *monitor) unsteady(t *testing.T) (names []string) {
	if len(m.samples) < minSamples {
		t.Fatalf("cannot judge growth from %d samples; run for longer", len(m.samples))
	}
	for i, g := range m.gauges {
		var points []point
		for _, s := range m.samples {
			points = append(points, point{s.taken.Sub(m.samples[0].taken), s.values[i]})
		}
		finding, steady := g.rule(points)
		t.Logf("%s %s", g.name, finding)
		if !steady {
			names = append(names, g.name)
		}
	}
	return names
}

// keepEvidence saves the files of an early and of the last sample, for go tool pprof -diff_base.
func (m *monitor) keepEvidence(t *testing.T) {
	dir := cluster.Artifacts(t)
	for prefix, i := range map[string]int{"early-": len(m.samples) / 4, "last-": len(m.samples) - 1} {
		for name, body := range m.samples[i].files {
			must.OK(t, os.WriteFile(filepath.Join(dir, prefix+name), body, 0o600))
		}
	}
}
