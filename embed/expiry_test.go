package embed

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/pkg/transport"
)

// Of the CAs in a bundle, the metric and the report have those that the member or a client uses.
func TestExpiryOfCAsInBundle(t *testing.T) {
	const day = 24 * time.Hour
	newCA := func(days time.Duration) *testcert.Authority {
		ca := testcert.New(t)
		ca.Extend(days * day)
		ca.Validity = 365 * day
		return ca
	}
	ofMember, ofClient, unused, lasting := newCA(9), newCA(5), newCA(1), newCA(900)
	bundle := t.TempDir() + "/bundle.pem"
	unused.Trust(bundle, ofMember, ofClient, lasting)
	own := ofMember.Issue(t.TempDir(), "server", "127.0.0.1")
	registry := prometheus.NewRegistry()
	cfg := NewTestConfig(t.TempDir())
	cfg.ListenClientURLs = []string{"https://127.0.0.1:0"}
	cfg.ClientTLS = TLSOptions{CertFile: own.CertFile, KeyFile: own.KeyFile, TrustedCAFile: bundle}
	cfg.Registerer = registry
	n := start(t, cfg)

	expect := func(want map[string]int) {
		t.Helper()
		days := func(unix int64) int { return int(time.Until(time.Unix(unix, 0)).Round(day) / day) }
		metric := map[string]int{}
		for _, f := range must.Get(registry.Gather())(t) {
			if f.GetName() == "coordd_tls_certificate_expiry_timestamp_seconds" {
				for _, m := range f.GetMetric() {
					metric[m.GetLabel()[0].GetValue()] = days(int64(m.GetGauge().GetValue()))
				}
			}
		}
		setup := n.readTLS()
		reported := map[string]int{}
		for _, c := range setup.Certificates {
			if left := days(c.ExpiryUnixMs / 1000); !c.Authority {
				reported["clients"] = left
			} else if left < 30 && c.File == bundle {
				reported["ca"] += left
			}
		}
		for _, c := range setup.CallerCertificates {
			reported["callers"] += days(c.ExpiryUnixMs / 1000)
		}
		if !maps.Equal(metric, want) || !maps.Equal(reported, want) {
			t.Errorf("days in the metric: %v, in the report: %v, want %v", metric, reported, want)
		}
	}
	expect(map[string]int{"clients": 365, "ca": 9})

	app := ofClient.Issue(t.TempDir(), "app")
	files := transport.TLSOptions{CertFile: app.CertFile, KeyFile: app.KeyFile, TrustedCAFile: ofMember.File}
	c := must.Get(client.New(n.ClientURLs()[:1], client.WithTLSFiles(files)))(t)
	defer c.Close()
	must.Get(c.Get(testContext(t), "k"))(t)
	expect(map[string]int{"clients": 365, "ca": 9, "callers": 5})

	ofClient.Extend(400 * day)
	unused.Trust(bundle, ofMember, ofClient, lasting)
	expect(map[string]int{"clients": 365, "ca": 9})
}

func TestGeneratedCertificatesRaiseNoAlarm(t *testing.T) {
	registry := prometheus.NewRegistry()
	cfg := NewTestConfig(t.TempDir())
	cfg.ListenClientURLs = []string{"https://127.0.0.1:0"}
	cfg.ClientTLS.Auto = true
	cfg.PeerTLS.Auto = true
	cfg.Registerer = registry
	n := start(t, cfg)

	core, logs := observer.New(zap.InfoLevel)
	n.tls.warnOfExpiry(time.Now().AddDate(2, 0, 0), zap.New(core))
	if logs.Len() != 1 || logs.All()[0].Level != zap.InfoLevel {
		t.Errorf("the log has %v", logs.All())
	}
	if reported := n.readTLS().Certificates; len(reported) > 0 {
		t.Errorf("the report has %v", reported)
	}
	var uses []string
	for _, f := range must.Get(registry.Gather())(t) {
		if f.GetName() == "coordd_tls_certificate_expiry_timestamp_seconds" {
			for _, m := range f.GetMetric() {
				uses = append(uses, m.GetLabel()[0].GetValue())
			}
		}
	}
	if !slices.Equal(uses, []string{"generated"}) {
		t.Errorf("the metric has %v", uses)
	}
}
