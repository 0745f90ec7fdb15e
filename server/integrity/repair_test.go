package integrity

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/raftnode"
	"github.com/coordd/coordd/server/applyloop"
)

// quietRaft commits nothing.
type quietRaft struct{ applyloop.Raft }

func (quietRaft) Committed() <-chan raftnode.Batch { return nil }

// quietObserver ignores an alarm.
type quietObserver struct{ applyloop.Observer }

func (quietObserver) TrustChanged() {}

// repairerOf returns the repairer of member 1, whose machine has applied the requests.
func repairerOf(t *testing.T, members []member.Member, requests ...*requestpb.InternalRaftRequest) *Repairer {
	m := must.Get(apply.Open(t.TempDir()+"/db", apply.Options{}))(t)
	t.Cleanup(func() { _ = m.Close() }) // the files are deleted
	m.Members.Replace(members, false)
	for i, request := range requests {
		entry := &raftpb.Entry{Index: new(uint64(i + 1)), Term: new(uint64(1)), Data: must.Get(request.MarshalVT())(t)}
		_, result := m.Apply(entry, nil)
		must.OK(t, result.Err)
	}
	data := applyloop.NewState(m, 1)
	loop := applyloop.NewLoop(data, applyloop.Options{Raft: quietRaft{}, Observer: quietObserver{}, Logger: zap.NewNop()})
	background(t, loop.Run)
	return &Repairer{Data: data, Loop: loop, Logger: zap.NewNop()}
}

// background calls run in a goroutine. At the end of the test, such goroutines end one by one, the latest first.
func background(t *testing.T, run func(context.Context) error) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	t.Cleanup(cancel)
	running.Go(func() {
		if err := run(ctx); err != nil {
			t.Error(err)
		}
	})
}

// The leader has one transfer for voters and one for learners, so a request must say which one it needs.
func TestRequestNamesLearner(t *testing.T) {
	for _, learner := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r := repairerOf(t, []member.Member{{ID: 1, IsLearner: learner}, {ID: 2, IsLearner: !learner}})
			var got *peerpb.DataRequest
			refused := errors.New("refused")
			r.Fetch = func(_ context.Context, _ uint64, request *peerpb.DataRequest, _ applyloop.Store) error {
				got = request
				return refused
			}
			if err := r.replace(t.Context(), 3, true); !errors.Is(err, refused) || got.GetLearner() != learner || !got.GetDamaged() {
				t.Errorf("learner %v asks for %v: %v", learner, got, err)
			}
		})
	}
}

// A member wins an election while it waits for data. As the leader, it would renew no leases.
func TestResignsDuringAttempt(t *testing.T) {
	for name, since := range map[string]uint64{"damaged": 7, "diverged": 5} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				alarm := &requestpb.DivergenceRequest{Member: 1, Since: since, Until: 7}
				r := repairerOf(t, []member.Member{{ID: 1}, {ID: 2}, {ID: 3}}, &requestpb.InternalRaftRequest{Divergence: alarm})
				var leader, fetches atomic.Uint64
				leader.Store(2)
				r.Leader = leader.Load
				r.Resign = func() { leader.CompareAndSwap(1, 3) }
				r.Agrees = func(context.Context, uint64) error { return nil }
				r.Fetch = func(ctx context.Context, _ uint64, _ *peerpb.DataRequest, _ applyloop.Store) error {
					fetches.Add(1)
					<-ctx.Done()
					return ctx.Err()
				}
				background(t, r.Run)

				for range 2 {
					time.Sleep(2500 * time.Millisecond)
					leader.Store(1)
					time.Sleep(time.Second)
					if leader.Load() != 3 || fetches.Load() != 1 {
						t.Fatalf("member %d leads after %d requests for data", leader.Load(), fetches.Load())
					}
					time.Sleep(500 * time.Millisecond)
				}
			})
		})
	}
}
