package doctor_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/checks"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/console"
	"github.com/coordd/coordd/doctor"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

// The console and the metrics agree on each check that needs a search. Package ctl tests the commands.
func TestOneVerdictOfServices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, ctx := testnode.Start(t), t.Context()
		c := n.Client()
		testnode.AwaitLeaseLevel(t, c)
		collector := checks.Metrics(func(ctx context.Context) (*coorddpb.DescribeResponse, error) { return c.Describe(ctx, "") })
		collector.(interface {
			Attach(context.Context, *client.Client)
		}).Attach(ctx, c)
		registry, all := prometheus.NewPedanticRegistry(), map[string]int{}
		registry.MustRegister(collector)
		time.Sleep(time.Minute) // until the first search
		compare := func() {
			var shown struct{ Findings []doctor.Finding }
			w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "/console/api/services", strings.NewReader("{}"))
			r.Header.Set("Coordd-Console", "")
			console.Handler(n.Conn(), true, 0).ServeHTTP(w, r)
			must.OK(t, json.Unmarshal(w.Body.Bytes(), &shown))
			exported, _ := gather(t, registry, "")
			for _, check := range doctor.Checks {
				if kind := check.Name + " advice"; check.Searched && exported[kind] != count(shown.Findings)[kind] {
					t.Errorf("the metrics have %v, and the console shows %s", exported, w.Body)
				}
			}
			maps.Copy(all, exported)
		}
		for _, state := range []string{"succeeded", "failed"} {
			must.Get(c.Put(ctx, state+".last-run", fmt.Sprintf(`{"state":%q,"period_ms":1000,"start":"1999-01-01T00:00:00Z"}`, state)))(t)
		}
		lease := must.Get(c.Grant(ctx, 3600))(t).ID
		must.Get(c.Put(ctx, fmt.Sprintf("f.group/instances/lease-%x", lease), `{"failing":true,"record":0}`, client.WithLease(client.LeaseID(lease))))(t)
		put := must.Get(c.Put(ctx, fmt.Sprintf("g.group/instances/lease-%x", lease), `{"shards":1,"record":0}`, client.WithLease(client.LeaseID(lease))))(t)
		must.Get(c.Compact(ctx, put.Header.Revision))(t)
		compare() // without a history
		time.Sleep(time.Minute)
		compare()
		for _, check := range doctor.Checks {
			if check.Searched && all[check.Name+" advice"] != 1 {
				t.Errorf("%s is not among %v", check.Name, all)
			}
		}
	})
}
