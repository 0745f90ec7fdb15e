package checks

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
)

// Package doctor tests the count of each check, and tests/monitoring the metrics of real members.

func TestEvaluations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int64
		results := make(chan error)
		r := prometheus.NewPedanticRegistry()
		r.MustRegister(Metrics(func(context.Context) (*coorddpb.DescribeResponse, error) {
			calls.Add(1)
			if err := <-results; err != nil {
				return nil, err
			}
			return new(coorddpb.DescribeResponse), nil
		}))
		scrape := func(after time.Duration, wantCalls int64, wantCounts bool, wantAge time.Duration) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			values := map[string]float64{}
			for _, f := range must.Get(r.Gather())(t) {
				values[f.GetName()] = f.Metric[0].GetGauge().GetValue()
			}
			synctest.Wait()
			if _, counts := values["coordd_findings"]; calls.Load() != wantCalls || counts != wantCounts || values["coordd_findings_age_seconds"] != wantAge.Seconds() {
				t.Fatalf("after %d evaluations: %v", calls.Load(), values)
			}
		}
		scrape(time.Hour, 1, false, time.Hour)   // nothing runs without a scrape
		scrape(time.Hour, 1, false, 2*time.Hour) // an evaluation that hangs delays no scrape, and stays the only one
		results <- nil
		scrape(0, 2, true, 0)
		results <- nil
		scrape(59*time.Second, 2, true, 59*time.Second)
		scrape(time.Second, 3, true, time.Minute)
		results <- errors.New("it fails")
		scrape(time.Second, 3, true, 61*time.Second)
		scrape(4*time.Minute, 4, false, 301*time.Second) // an old result is not exported
		results <- nil
		scrape(0, 4, true, 0)
	})
}

// slowStore has no keys, and needs four seconds for each call.
type slowStore struct{ grpc.ClientConnInterface }

func (slowStore) Invoke(context.Context, string, any, any, ...grpc.CallOption) error {
	time.Sleep(4 * time.Second)
	return nil
}

func TestSlowSearchRests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, cl := new(collector), must.Get(client.NewFromConn(slowStore{}))(t)
		defer cl.Close()
		for minute, want := range []bool{true, false, false, true} {
			begin := time.Now()
			if len(c.search(t.Context(), cl, begin)) == 0 || (time.Since(begin) > 0) != want {
				t.Errorf("minute %d: want counts, and a search: %v", minute, want)
			}
			time.Sleep(time.Minute)
		}
	})
}

func TestStopEndsEvaluation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ended atomic.Bool
		c := Metrics(func(ctx context.Context) (*coorddpb.DescribeResponse, error) {
			<-ctx.Done()
			ended.Store(true)
			return nil, ctx.Err()
		}).(*collector)
		life, stop := context.WithCancel(t.Context())
		c.Attach(life, nil)
		c.Collect(make(chan prometheus.Metric, 1))
		stop()
		if synctest.Wait(); !ended.Load() {
			t.Error("the evaluation continues")
		}
	})
}
