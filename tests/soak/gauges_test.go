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

// minSamples is the smallest number of samples from which growth is judged.
const minSamples = 16

// reading is what the survivor reports of itself.
type reading struct {
	heap    int64
	metrics map[string]*dto.MetricFamily
}

type gauge struct {
	name      string
	read      func(reading) int64
	tolerance int64 // the permitted growth from one quarter to the next
}

// gaugesFor returns the gauges for a run of this length.
func gaugesFor(length time.Duration) []gauge {
	heapTolerance := int64(512 << 10)
	if length < time.Hour {
		// The history and the log in memory take ten minutes to fill.
		heapTolerance = 8 << 20
	}
	return []gauge{
		{"heap", func(r reading) int64 { return r.heap }, heapTolerance},
		{"goroutines", valueOf("go_goroutines"), 20},
		{"files", valueOf("os_fd_used"), 5},
		{"series", countSeries, 20},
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
	s := sample{files: map[string][]byte{}}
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
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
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

// growing returns the names of the gauges that keep growing.
func (m *monitor) growing(t *testing.T) (names []string) {
	if len(m.samples) < minSamples {
		t.Fatalf("cannot judge growth from %d samples; run for longer", len(m.samples))
	}
	for i, g := range m.gauges {
		var values []int64
		for _, s := range m.samples {
			values = append(values, s.values[i])
		}
		l := levelsOf(values)
		t.Logf("%s by quarter: %v, with a tolerance of %d", g.name, l, g.tolerance)
		if l.keepGrowing(g.tolerance) {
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
