package request

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/api/rpcpb"
)

// futurerevMember has a detector, and at most one watcher.
type futurerevMember struct {
	FutureRevisions
	own, cluster, start, waits atomic.Int64
	cutOff                     atomic.Bool
	logs                       *observer.ObservedLogs
}

// futurerevRun runs a test with a member at revision 100. The test runs between the checks.
func futurerevRun(t *testing.T, test func(*testing.T, *futurerevMember)) {
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.WarnLevel)
		m := &futurerevMember{logs: logs}
		m.own.Store(100)
		m.cluster.Store(100)
		m.Logger, m.Revision = zap.New(core), m.own.Load
		m.Wait = func(context.Context) error {
			if m.waits.Add(1); m.cutOff.Load() {
				return errors.New("no leader")
			}
			m.own.Store(m.cluster.Load())
			return nil
		}
		m.Watchers = func(after, upTo int64) (count, highest int64) {
			if start := m.start.Load(); after < start && start <= upTo {
				return 1, start
			}
			return 0, 0
		}
		go m.Run(t.Context())
		time.Sleep(time.Second)
		test(t, m)
	})
}

func TestIntendedRevisions(t *testing.T) {
	futurerevRun(t, func(t *testing.T, m *futurerevMember) {
		for _, revision := range []int64{101, 100 + margin, math.MaxInt64 - 2} {
			m.start.Store(revision)
			m.Refused(revision)
			time.Sleep(time.Minute)
		}
		if m.Report() != nil || m.logs.Len() > 0 || m.waits.Load() > 0 {
			t.Errorf("%v, %v, %d waits", m.Report(), m.logs.All(), m.waits.Load())
		}
	})
}

// A member decides only when it has caught up, and keeps its suspects until then.
func TestLag(t *testing.T) {
	for cluster, want := range map[int64]bool{100: true, 1 << 40: false} {
		futurerevRun(t, func(t *testing.T, m *futurerevMember) {
			m.cutOff.Store(true)
			m.cluster.Store(cluster)
			read := &rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestRange{RequestRange: &rpcpb.RangeRequest{Revision: 1 << 40}}}
			inner := &rpcpb.RequestOp{Request: &rpcpb.RequestOp_RequestTxn{RequestTxn: &rpcpb.TxnRequest{Failure: []*rpcpb.RequestOp{read}}}}
			m.RefusedTxn(&rpcpb.TxnRequest{Success: []*rpcpb.RequestOp{inner}})
			m.Refused(101)
			if time.Sleep(time.Hour); m.Report() != nil || m.logs.Len() > 0 {
				t.Fatalf("while cut off: %v, %v", m.Report(), m.logs.All())
			}
			m.cutOff.Store(false)
			if time.Sleep(checkInterval); (m.Report() != nil) != want || (m.logs.Len() > 0) != want {
				t.Errorf("cluster at %d: %v, %v", cluster, m.Report(), m.logs.All())
			}
		})
	}
}

// Warnings have a bounded rate, and the report follows the watcher.
func TestLastingWatcher(t *testing.T) {
	futurerevRun(t, func(t *testing.T, m *futurerevMember) {
		m.start.Store(101 + margin)
		time.Sleep(12 * logInterval)
		if r := m.Report(); r.GetWatchers() != 1 || r.ClientRevision != 101+margin || r.Revision != 100 || m.logs.Len() != 12 {
			t.Fatalf("%v, %d warnings", r, m.logs.Len())
		}
		m.start.Store(0)
		if time.Sleep(checkInterval); m.Report() == nil || m.Report().Watchers != 0 {
			t.Fatalf("after the watcher: %v", m.Report())
		}
		if time.Sleep(memory); m.Report() != nil {
			t.Errorf("later: %v", m.Report())
		}
	})
}
