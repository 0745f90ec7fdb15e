package cluster

import (
	"context"
	"fmt"
	"net/http"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

// Metrics returns the metrics of the member, by name.
func (m *Member) Metrics(t testing.TB) map[string]*dto.MetricFamily {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, m.ClientURL+"/metrics", nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(resp.Body)
	if err != nil {
		t.Fatalf("metrics of %s: %v", m.Name, err)
	}
	return families
}

// AwaitLevel waits until all members have the highest format level that they accept.
func (c *Cluster) AwaitLevel(t testing.TB) {
	t.Helper()
	for _, m := range c.Members {
		Eventually(t, StartLimit, func() error {
			all := m.Metrics(t)
			level := func(name string) float64 { return all[name].GetMetric()[0].GetGauge().GetValue() }
			if got, want := level("coordd_format_level"), level("coordd_format_level_max"); got < want {
				return fmt.Errorf("%s has format level %v, and accepts %v", m.Name, got, want)
			}
			return nil
		})
	}
}
