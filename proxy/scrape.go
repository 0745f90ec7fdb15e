package proxy

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"go.uber.org/zap"

	"github.com/coordd/coordd/pkg/dial"
)

// Bounds for the metrics of one member.
const (
	scrapeTimeout  = 3 * time.Second
	maxScrapeBytes = 16 << 20
)

// withMember returns the metrics of the first member that answers, and those of own that have other names. The order
// of the members is fixed, so that counters do not jump.
func (p *Proxy) withMember(ctx context.Context, own prometheus.Gatherer) prometheus.Gatherer {
	return prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		all := map[string]*dto.MetricFamily{}
		families, err := own.Gather()
		for _, f := range families {
			all[f.GetName()] = f
		}
		for _, endpoint := range p.client.Endpoints() {
			found, err := p.scrape(ctx, endpoint)
			if err == nil {
				maps.Copy(all, found)
				break
			}
			p.cfg.Logger.Warn("cannot read the metrics of a member", zap.String("endpoint", endpoint), zap.Error(err))
		}
		return slices.SortedFunc(maps.Values(all), func(a, b *dto.MetricFamily) int { return strings.Compare(a.GetName(), b.GetName()) }), err
	})
}

// scrape returns the metrics of the member at an endpoint, by name.
func (p *Proxy) scrape(ctx context.Context, endpoint string) (map[string]*dto.MetricFamily, error) {
	ctx, cancel := dial.WithTimeout(ctx, scrapeTimeout)
	defer cancel()
	network, address, url := locate(endpoint, p.cfg.MetricsTLS != nil)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	conn, err := p.dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	defer conn.Close() // error ignored: the transport may have closed it
	t := &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(context.Context, string, string) (net.Conn, error) { return conn, nil },
	}
	if p.cfg.MetricsTLS != nil {
		t.DialTLSContext = func(context.Context, string, string) (net.Conn, error) {
			return p.cfg.MetricsTLS.Handshake(ctx, conn, req.URL.Hostname(), "http/1.1")
		}
	}
	resp, err := t.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close() // it was only read, so an error loses nothing
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s answers %s", req.URL, resp.Status)
	}
	parser := expfmt.NewTextParser(model.UTF8Validation)
	return parser.TextToMetricFamilies(http.MaxBytesReader(nil, resp.Body, maxScrapeBytes))
}

// locate returns the address and the URL of an endpoint that package client has accepted. secure is whether an
// endpoint without a scheme uses TLS.
func locate(endpoint string, secure bool) (network, address, url string) {
	scheme, rest, _ := strings.Cut(endpoint, ":")
	address, hasScheme := strings.CutPrefix(rest, "//")
	switch {
	case scheme == "unix":
		return "unix", address, "http://localhost"
	case scheme == "unixs":
		return "unix", address, "https://localhost"
	case hasScheme:
		address = strings.TrimSuffix(address, "/")
	case secure:
		scheme, address = "https", endpoint
	default:
		scheme, address = "http", endpoint
	}
	if _, _, err := net.SplitHostPort(address); err != nil {
		address = net.JoinHostPort(strings.Trim(address, "[]"), "2379")
	}
	return "tcp", address, scheme + "://" + address
}
