package monitoring

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// prometheus is a running Prometheus that scrapes a cluster and evaluates the rules.
type prometheus struct{ url string }

// startPrometheus starts Prometheus for all members of a cluster. It ends with the test.
func startPrometheus(t *testing.T, cl *cluster.Cluster) prometheus {
	t.Helper()
	dir := t.TempDir()
	var targets []string
	for _, u := range cl.Endpoints() {
		targets = append(targets, strings.TrimPrefix(u, "http://"))
	}
	config := fmt.Sprintf("global: {scrape_interval: 500ms, scrape_timeout: 500ms, evaluation_interval: 500ms}\nrule_files: [%q]\nscrape_configs:\n  - job_name: coordd\n    static_configs: [{targets: [%s]}]\n",
		must.Get(filepath.Abs(filepath.Join(files, "rules.yml")))(t), strings.Join(targets, ", "))
	file, log := filepath.Join(dir, "prometheus.yml"), filepath.Join(dir, "log")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	output := must.Get(os.Create(log))(t)
	defer output.Close() // the process has its own descriptor
	cmd := exec.Command("prometheus", "--config.file="+file, "--storage.tsdb.path="+filepath.Join(dir, "data"), "--web.listen-address=127.0.0.1:0")
	cmd.Stdout, cmd.Stderr = output, output
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // may have ended
		_ = cmd.Wait()
		if t.Failed() {
			t.Logf("end of the log of Prometheus:\n%s", cluster.Tail(string(must.Get(os.ReadFile(log))(t)), 10))
		}
	})
	var address []string
	cluster.Eventually(t, cluster.StartLimit, func() error {
		text := must.Get(os.ReadFile(log))(t)
		address = regexp.MustCompile(`msg="Listening on" address=(\S+)`).FindStringSubmatch(string(text))
		if address == nil || !strings.Contains(string(text), "Server is ready") {
			return fmt.Errorf("Prometheus is not ready")
		}
		return nil
	})
	return prometheus{"http://" + address[1]}
}

// query returns the values of an expression.
func (p prometheus) query(t *testing.T, expr string) (values []float64, err error) {
	t.Helper()
	req := must.Get(http.NewRequestWithContext(limited(t), http.MethodGet, p.url+"/api/v1/query?query="+url.QueryEscape(expr), nil))(t)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	var answer struct {
		Error string
		Data  struct {
			Result []struct{ Value [2]any }
		}
	}
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil {
		return nil, err
	}
	if answer.Error != "" {
		return nil, fmt.Errorf("%s: %s", expr, answer.Error)
	}
	for _, r := range answer.Data.Result {
		v, err := strconv.ParseFloat(fmt.Sprint(r.Value[1]), 64)
		if err != nil {
			return nil, err
		}
		values = append(values, v)
	}
	return values, nil
}

// waitFor waits until an expression has a value that is a number.
func (p prometheus) waitFor(t *testing.T, expr string) error {
	t.Helper()
	return cluster.Poll(t.Context(), cluster.StartLimit, func() error {
		values, err := p.query(t, expr)
		if err != nil {
			return err
		}
		for _, v := range values {
			if !math.IsNaN(v) {
				return nil
			}
		}
		return fmt.Errorf("no data for %s", expr)
	})
}

// work uses a cluster until the end of the test, so that all rates have values.
func work(t *testing.T, cl *cluster.Cluster) {
	c := cl.Etcd(t)
	ctx := t.Context()
	var running sync.WaitGroup
	t.Cleanup(running.Wait) // runs when ctx has ended, and before the client is closed
	watch := c.Watch(ctx, "k")
	running.Go(func() {
		for r := range watch {
			_ = r // the load needs only a reader
		}
	})
	running.Go(func() {
		for ctx.Err() == nil { // errors are part of the picture
			_, _ = c.Put(ctx, "k", "v")
			_, _ = c.Get(ctx, "k")
			_, _ = c.Get(ctx, "k", clientv3.WithRev(1<<40))
			if lease, err := c.Grant(ctx, 60); err == nil {
				_, _ = c.Revoke(ctx, lease.ID)
			}
			time.Sleep(20 * time.Millisecond)
		}
	})
}

// only explains the metrics that this cluster does not have.
var only = map[string]string{
	"job:coordd_uncovered_findings":                   "clusters with findings",
	"job:coordd_outage":                               "clusters without a leader",
	"instance:coordd_out_of_service":                  "members that serve nobody",
	"coordd_findings_covered_by":                      "clusters with faults",
	"coordd_credentials_expiry_timestamp_seconds":     "members whose clients have credentials that expire soon",
	"coordd_tls_certificate_expiry_timestamp_seconds": "members with TLS; see TestExpiry in package embed",
}

// metricNames matches the names of metrics in an expression.
var metricNames = regexp.MustCompile(`\b(?:up|(?:etcd|coordd|grpc|os|go|process|instance:coordd|job:coordd)_[a-z0-9_:]+)\b`)

// TestExpressions lets Prometheus evaluate all expressions of the dashboard and of the rules for a
// running cluster. Those of panels and records must have values. An alert must be silent, and all of
// its metrics must have values. Then a member is killed, which must be reported.
func TestExpressions(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	needs(t, "prometheus")
	cl := cluster.New(t, 3, "--backup-dir", t.TempDir(), "--backup-interval", "1s")
	p := startPrometheus(t, cl)
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	work(t, cl)
	cluster.Eventually(t, cluster.StartLimit, func() error { // a new cluster has yet to raise its format level
		_, err := cl.Native(t).SetQuota(limited(t), "k", client.QuotaLimits{Keys: 100, Bytes: 1 << 30})
		return err
	})
	variables := strings.NewReplacer("$job", "coordd", "$instance", ".*", "$__rate_interval", "1m")
	for _, panel := range readPanels(t) {
		for _, target := range panel.Targets {
			if err := p.waitFor(t, variables.Replace(target.Expr)); err != nil {
				t.Errorf("panel %q: %v", panel.Title, err)
			}
		}
	}
	for _, r := range readRules(t) {
		if r.Record != "" && only[r.Record] == "" {
			if err := p.waitFor(t, r.Record); err != nil {
				t.Error(err)
			}
			continue
		}
		must.Get(p.query(t, r.Expr))(t)
		for _, name := range metricNames.FindAllString(r.Expr, -1) {
			if only[name] != "" {
				continue
			}
			if err := p.waitFor(t, name); err != nil {
				t.Errorf("%s: %v", r.Alert, err)
			}
		}
	}
	if t.Failed() {
		return
	}
	if firing := must.Get(p.query(t, `ALERTS{alertstate="firing", severity="critical"}`))(t); len(firing) > 0 {
		t.Errorf("%d critical alerts for a healthy cluster", len(firing))
	}
	cl.Members[0].Kill()
	if err := p.waitFor(t, `ALERTS{alertname="CoorddMemberDown"}`); err != nil {
		t.Error(err)
	}
}
