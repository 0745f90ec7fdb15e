package checks

import (
	"context"
	"errors"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/secret"
)

// A member with a secret and authentication also finds what only root may see. One without a quorum reports that.
func TestMember(t *testing.T) {
	for founders, want := range map[string]string{
		"a=https://a:2380":                  "no-backup",
		"a=https://a:2380,b=https://b:2380": "quorum-lost",
	} {
		synctest.Test(t, func(t *testing.T) {
			cfg, network, registry := embed.NewConfig(), embed.NewNetwork(), prometheus.NewRegistry()
			cfg.Name, cfg.Dir, cfg.UnsafeNoFsync, cfg.Logger, cfg.Registerer = "a", t.TempDir(), true, zap.NewNop(), registry
			cfg.Secret, cfg.InitialCluster, cfg.AdvertisePeerURLs = secret.New(), founders, []string{"https://a:2380"}
			cfg.PeerListeners, cfg.PeerDialer = []net.Listener{must.Get(network.Listen("a:2380"))(t)}, network.Dial
			var describe func(context.Context) (*coorddpb.DescribeResponse, error)
			cfg.Checks = func(f func(context.Context) (*coorddpb.DescribeResponse, error)) prometheus.Collector {
				describe = f
				return Metrics(f)
			}
			n := must.Get(embed.Start(t.Context(), cfg))(t)
			if want == "no-backup" {
				must.Get(n.Client().Put(t.Context(), "j.last-run", `{"state":"failed","period_ms":1000,"start":"2000-01-01T00:00:00Z"}`))(t)
			}
			var found []string
			for range 2 {
				time.Sleep(interval)
				for _, f := range must.Get(registry.Gather())(t) {
					for _, m := range f.Metric {
						if f.GetName() == "coordd_findings" && m.Gauge.GetValue() > 0 {
							found = append(found, m.Label[0].GetValue())
						}
					}
				}
			}
			if d := must.Get(describe(t.Context()))(t); !slices.Contains(found, want) || d.Restricted || want == "no-backup" && !d.AuthEnabled {
				t.Errorf("found %v, want %s, in %v", found, want, d)
			}
			if slices.Contains(found, "job-fails") != (want == "no-backup") {
				t.Errorf("the failed job: found %v", found)
			}
			closed := n.Close()
			_, err := describe(t.Context()) // an evaluation may outlast the member
			must.OK(t, errors.Join(closed, err))
		})
	}
}
