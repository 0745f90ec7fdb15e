package ctl

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/operator/doctor"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testlong"
)

// A further endpoint changes the verdict of status only if it belongs to another cluster, and hardly delays it.
func TestStatusWithOtherEndpoints(t *testing.T) {
	inLab(t, func(l *lab) {
		l.start("other", "other")
		l.found("m1", "m2", "m3")
		l.admit["other:2379"], l.admit["m3:2379"] = otherEndpointsTimeout/2, time.Hour
		l.want("status --endpoints m1:2379,other:2379", 2, "is degraded", "Findings: different-clusters")
		for _, endpoints := range []string{"gone:2379,m1:2379", "m3:2379,m2:2379"} {
			begin := time.Now()
			if l.want("status --endpoints "+endpoints, 0, "is healthy"); time.Since(begin) > time.Second {
				l.t.Errorf("%s took %v", endpoints, time.Since(begin))
			}
			l.findings("--endpoints "+endpoints, "endpoint-fails")
			if out := l.want("status --endpoints "+endpoints, 0); strings.Contains(out, "endpoint-fails") {
				l.t.Error(out)
			}
		}
	})
}

// While all members run and one leads, a first start, a rolling restart and a new member cause at most advice.
func TestRoutineCausesNoFindings(t *testing.T) {
	testlong.Skip(t)
	inLab(t, func(l *lab) {
		withArchive := func(c *embed.Config) { c.Archive.URL = l.path("archive") }
		watch := func(endpoints string) {
			l.t.Helper()
			for range 12 {
				out, _ := l.run("doctor -w json --endpoints " + endpoints)
				var result struct{ Findings []doctor.Finding }
				if err := json.Unmarshal([]byte(out), &result); err != nil {
					l.t.Fatalf("%v: %s", err, out)
				}
				for _, f := range result.Findings {
					if f.Severity != doctor.Advice {
						l.t.Fatalf("%+v", f)
					}
				}
				l.wait(100 * time.Millisecond)
			}
			l.wait(5 * time.Second)
			l.want("status", 0, "Archive: works")
		}
		const all = "m1:2379,m2:2379,m3:2379"
		l.flags = withArchive
		l.start("m1")
		l.wait(70 * time.Second) // the other machines come later
		l.start("m2")
		l.start("m3")
		starting, cancel := context.WithTimeout(l.t.Context(), time.Minute)
		defer cancel()
		for _, n := range l.nodes {
			must.OK(l.t, n.WaitReady(starting))
		}
		watch(all)
		for _, name := range []string{"m1", "m2", "m3"} {
			l.stop(name)
			l.wait(time.Second)
			l.start(name)
			watch(all)
		}
		l.want("member add m4 --peer-urls http://m4:2380", 0)
		l.flags = func(c *embed.Config) {
			withArchive(c)
			c.ClusterState = "existing"
		}
		l.start("m4", "m1", "m2", "m3", "m4")
		watch(all + ",m4:2379")
	})
}
