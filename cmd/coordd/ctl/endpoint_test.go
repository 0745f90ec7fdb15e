package ctl

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/internal/test/must"
)

// twins returns a tool whose endpoint "other" is in another cluster with the same id.
func twins(t *testing.T) *tool {
	tl := newTool(t)
	tl.other = newTool(t).node
	if tl.node.ClusterID() != tl.other.ClusterID() {
		t.Fatal("the clusters have different ids, so this test shows nothing")
	}
	return tl
}

func TestHealthOfDifferentClusters(t *testing.T) {
	tl := twins(t)
	check := func(flags ...string) {
		t.Helper()
		for endpoints, want := range map[string]int{"a,b": 0, "a,other,b": cli.ExitFailed} {
			_, errOut, code := tl.run(t.Context(), "", append([]string{"endpoint", "health", "--endpoints", endpoints}, flags...)...)
			if code != want || strings.Contains(errOut, "other is in cluster") != (want != 0) {
				t.Errorf("%s %v: exit code %d: %s", endpoints, flags, code, errOut)
			}
		}
	}
	check()
	for _, endpoint := range []string{"a", "other"} { // then each cluster refuses the tokens of the other one
		for _, line := range []string{"user add root:secret", "auth enable"} {
			if _, errOut, code := tl.run(t.Context(), "", append(strings.Fields(line), "--endpoints", endpoint)...); code != 0 {
				t.Fatal(errOut)
			}
		}
	}
	check("--user", "root:secret")
}

func TestClientReportsDifferentClusters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tl := twins(t)
		core, logs := observer.New(zap.ErrorLevel)
		c, err := client.New([]string{"a", "b", "down"}, client.WithDialer(tl.dial), client.WithLogger(zap.New(core)))
		must.OK(t, err)
		defer c.Close() // always returns nil
		time.Sleep(2 * time.Second)
		if err := c.CheckEndpoints(t.Context()); err != nil || logs.Len() != 0 {
			t.Errorf("one cluster: %v, %v", err, logs.All())
		}
		must.OK(t, c.SetEndpoints("a", "other", "down"))
		time.Sleep(30 * time.Second)
		if err := c.CheckEndpoints(t.Context()); !errors.Is(err, client.ErrDifferentClusters) || logs.Len() != 1 {
			t.Errorf("two clusters: %v, %v", err, logs.All())
		}
	})
}
