package repair

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/apply"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/raftnode"
	"github.com/coordd/coordd/server/internal/request/applyloop"
)

// quietRaft commits nothing.
type quietRaft struct{ applyloop.Raft }

func (quietRaft) Committed() <-chan raftnode.Batch { return nil }

// The leader has one transfer for voters and one for learners, so a request must say which one it needs.
func TestRequestNamesLearner(t *testing.T) {
	for _, learner := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			m, err := apply.Open(t.TempDir()+"/db", apply.Options{})
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = m.Close() }() // the files are deleted
			m.Members.Replace([]member.Member{{ID: 1, IsLearner: learner}, {ID: 2, IsLearner: !learner}}, false)
			data := applyloop.NewState(m, 1)
			loop := applyloop.NewLoop(data, applyloop.Options{Raft: quietRaft{}, Logger: zap.NewNop()})
			var running sync.WaitGroup
			defer running.Wait()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			running.Go(func() {
				if err := loop.Run(ctx); err != nil {
					t.Error(err)
				}
			})

			var got *peerpb.DataRequest
			refused := errors.New("refused")
			r := &Repairer{Data: data, Loop: loop}
			r.Fetch = func(_ context.Context, _ uint64, request *peerpb.DataRequest, _ applyloop.Store) error {
				got = request
				return refused
			}
			if err := r.replace(ctx, 3, true); !errors.Is(err, refused) || got.GetLearner() != learner || !got.GetDamaged() {
				t.Errorf("learner %v asks for %v: %v", learner, got, err)
			}
		})
	}
}
