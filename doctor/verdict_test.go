package doctor_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/checks"
	"github.com/coordd/coordd/cmd/coordd/ctl"
	"github.com/coordd/coordd/console"
	"github.com/coordd/coordd/doctor"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// endpoint is a server that gives one answer to Describe, and has no keys.
type endpoint struct {
	services.UnimplementedDiagnosticsServer
	services.UnimplementedKVServer
	address string
	answer  atomic.Pointer[doctor.Answer]
}

func (e *endpoint) Describe(context.Context, *coorddpb.DescribeRequest) (*coorddpb.DescribeResponse, error) {
	a := e.answer.Load()
	return a.Description, a.Err
}

func (*endpoint) Range(context.Context, *rpcpb.RangeRequest) (*rpcpb.RangeResponse, error) {
	return &rpcpb.RangeResponse{Header: &rpcpb.ResponseHeader{}}, nil
}

func newEndpoint(t *testing.T) *endpoint {
	l := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	e, s := &endpoint{address: l.Addr().String()}, grpc.NewServer()
	services.RegisterDiagnosticsServer(s, e)
	services.RegisterKVServer(s, e)
	go s.Serve(l) // error ignored: ends with Stop
	t.Cleanup(s.Stop)
	return e
}

// run runs a command, decodes its JSON, and returns its exit code.
func run(t *testing.T, result any, command string, endpoints []string) int {
	var out bytes.Buffer
	root := &cobra.Command{SilenceErrors: true, SilenceUsage: true}
	root.AddCommand(ctl.Commands()...)
	root.SetOut(&out)
	root.SetArgs([]string{command, "-w", "json", "--command-timeout", "1m", "--dial-timeout", "1m", "--endpoints", strings.Join(endpoints, ",")})
	code := ctl.Report(&out, root.ExecuteContext(t.Context()))
	if err := json.Unmarshal(out.Bytes(), result); err != nil {
		t.Fatalf("%s: %v: %s", command, err, &out)
	}
	return code
}

// count returns the number of findings for each check and severity.
func count(findings []doctor.Finding) map[string]int {
	counts := map[string]int{}
	for _, f := range findings {
		counts[fmt.Sprint(f.Check, " ", f.Severity)]++
	}
	return counts
}

// scrape returns the counts in the metrics that are not 0, and the alerts that cover a check.
func scrape(t *testing.T, d *coorddpb.DescribeResponse, check string) (counts map[string]int, alerts []string) {
	synctest.Test(t, func(t *testing.T) {
		r := prometheus.NewPedanticRegistry()
		r.MustRegister(checks.Metrics(func(context.Context) (*coorddpb.DescribeResponse, error) { return d, nil }))
		counts, alerts = gather(t, r, check)
	})
	return counts, alerts
}

// gather is scrape for a registry in virtual time.
func gather(t *testing.T, r *prometheus.Registry, check string) (counts map[string]int, alerts []string) {
	counts = map[string]int{}
	must.Get(r.Gather())(t)
	time.Sleep(2 * time.Second)
	for _, f := range must.Get(r.Gather())(t) {
		for _, m := range f.Metric {
			switch n := int(m.Gauge.GetValue()); {
			case f.GetName() == "coordd_findings" && n > 0:
				counts[m.Label[0].GetValue()+" "+m.Label[1].GetValue()] = n
			case f.GetName() == "coordd_findings_covered_by" && m.Label[1].GetValue() == check:
				alerts = append(alerts, strings.TrimPrefix(m.Label[0].GetValue(), "Coordd"))
			}
		}
	}
	return counts, alerts
}

func read(t *testing.T, path string) string {
	return string(must.Get(os.ReadFile("../" + path))(t))
}

// exists reports whether the manual has the page and the heading of a link.
func exists(t *testing.T, link string) bool {
	page, anchor, _ := strings.Cut(link, "#")
	headings := regexp.MustCompile(`(?m)^#+ (.*)`).FindAllStringSubmatch(read(t, "docs/"+page), -1)
	return anchor == "" || slices.ContainsFunc(headings, func(h []string) bool {
		return strings.NewReplacer(" ", "-", ".", "", ",", "").Replace(strings.ToLower(h[1])) == anchor
	})
}

// simplest returns the example with the fewest findings for each check and severity. It fails for a healthy summary that
// shows a fault.
func simplest(t *testing.T) map[string][]doctor.Answer {
	best, size := map[string][]doctor.Answer{}, map[string]int{}
	for _, answers := range doctor.AllAnswers(t) {
		found := doctor.Examine(answers, nil)
		for kind := range count(found) {
			if best[kind] == nil || len(found) < size[kind] {
				best[kind], size[kind] = answers, len(found)
			}
		}
		s, _ := doctor.SummarizeAll(answers)
		troubled := slices.ContainsFunc(s.Members, func(m doctor.Member) bool { return m.Trouble != "" })
		if s.Condition == doctor.Healthy && (troubled || len(s.Alarms)+len(s.Faults)+len(s.BackupFails)+len(s.WrongSettings) > 0) {
			t.Errorf("no finding degrades %+v", s)
		}
	}
	return best
}

// For each check and severity, status, doctor, the console and the metrics agree, and its links lead to sections.
func TestOneVerdict(t *testing.T) {
	testenv.SkipLong(t)
	examples, servers := simplest(t), []*endpoint{newEndpoint(t), newEndpoint(t)}
	rules, stopped := read(t, "docs/monitoring/rules.yml"), read(t, "cmd/coordd/offline/inspect.go")
	for _, c := range doctor.Checks {
		if !exists(t, "checks.md#"+c.Name) || !exists(t, c.Section) {
			t.Errorf("%s: the manual lacks its entry, or %s", c.Name, c.Section)
		}
		for alert := range strings.FieldsSeq(c.Alerts) {
			if !strings.Contains(rules, "- alert: Coordd"+alert+"\n") {
				t.Errorf("%s: there is no alert Coordd%s", c.Name, alert)
			}
		}
		if c.Searched { // see TestOneVerdictOfServices
			continue
		}
		for _, severity := range c.Severities {
			kind := fmt.Sprint(c.Name, " ", severity)
			if answers := examples[kind]; answers != nil {
				t.Run(kind, func(t *testing.T) { agree(t, c, severity, answers, servers) })
			} else if !strings.Contains(strings.ToLower(stopped), fmt.Sprintf("add(%q, doctor.%s,", c.Name, severity)) { // package ctl tests those
				t.Errorf("no example produces %s: add one to ownExamples, or a test to lenders", kind)
			}
			delete(examples, kind)
		}
	}
	for kind := range examples {
		t.Errorf("%s is not declared", kind)
	}
}

func agree(t *testing.T, c doctor.Check, severity doctor.Severity, answers []doctor.Answer, servers []*endpoint) {
	var endpoints []string
	for i := range answers {
		servers[i].answer.Store(&answers[i])
		endpoints = append(endpoints, servers[i].address)
	}
	var examined, shown struct {
		Summary  doctor.Summary
		Findings []doctor.Finding
	}
	code := run(t, &examined, "doctor", endpoints)
	counts := count(examined.Findings)
	severe := slices.ContainsFunc(examined.Findings, func(f doctor.Finding) bool { return f.Severity != doctor.Advice })
	if counts[fmt.Sprint(c.Name, " ", severity)] == 0 || severe != (code == 1) {
		t.Errorf("doctor exits with %d, and finds %v", code, counts)
	}

	degrades := severity == doctor.Broken || severity == c.Degrades || c.Degrades == doctor.Advice
	s := &examined.Summary
	// status waits only two seconds for a second endpoint, which a busy machine may delay.
	for try := 0; try == 0 || try < 20 && degrades && len(answers) > 1 && s.Condition == doctor.Healthy; try++ {
		code = run(t, s, "status", endpoints)
	}
	if slices.Contains(s.DegradedBy, c.Name) != degrades || (s.Condition == doctor.Healthy) != (len(s.DegradedBy) == 0) ||
		code != map[doctor.Condition]int{doctor.Unavailable: 1, doctor.Degraded: 2}[s.Condition] {
		t.Errorf("status exits with %d, and is %s because of %v", code, s.Condition, s.DegradedBy)
	}
	if len(answers) > 1 { // a member does not know the endpoints of clients
		return
	}

	conn := must.Get(grpc.NewClient(endpoints[0], grpc.WithTransportCredentials(insecure.NewCredentials())))(t)
	defer conn.Close()
	w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "/console/api/overview", strings.NewReader("{}"))
	r.Header.Set("Coordd-Console", "")
	r.Header.Set("Content-Type", "application/json")
	console.Handler(conn, true, 0).ServeHTTP(w, r)
	if err := json.Unmarshal(w.Body.Bytes(), &shown); err != nil || !maps.Equal(count(shown.Findings), counts) ||
		shown.Summary.Condition != s.Condition || !slices.Equal(shown.Summary.DegradedBy, s.DegradedBy) {
		t.Errorf("the console shows %s (%v), and doctor finds %v", w.Body, err, counts)
	}

	exported, alerts := scrape(t, answers[0].Description, c.Name)
	if !maps.Equal(exported, counts) || !slices.Equal(alerts, slices.Sorted(strings.FieldsSeq(c.Alerts))) {
		t.Errorf("the metrics have %v with the alerts %v, and doctor finds %v", exported, alerts, counts)
	}
}
