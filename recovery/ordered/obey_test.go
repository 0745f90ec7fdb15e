package ordered

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/cluster/ask"
	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/recovery/order"
)

// unconfirmed is a network with one member of a later cluster, whose quorum never confirms an answer. So each rejoin
// fails after one such question.
type unconfirmed struct {
	ask.Network
	cluster atomic.Uint64
	rejoins atomic.Int64
}

func (n *unconfirmed) Info(_ context.Context, to ask.Address, r *peerpb.InfoRequest) (*peerpb.InfoResponse, error) {
	if to.URL != "http://m1:2380" {
		return nil, errors.New("nothing runs there")
	}
	if r.Confirmed {
		n.rejoins.Add(1)
		return nil, errors.New("no quorum")
	}
	return &peerpb.InfoResponse{ClusterId: n.cluster.Load(), Origin: 2, Revision: 100, Leader: 1}, nil
}

func (*unconfirmed) Answer(func(context.Context, *peerpb.FoundRequest) (*peerpb.FoundResponse, error)) func() error {
	return func() error { return nil }
}

func (*unconfirmed) Found(context.Context, ask.Address, *peerpb.FoundRequest) (*peerpb.FoundResponse, error) {
	return nil, errors.New("nothing runs there")
}

// Each try reads all files or downloads the archive, and may log another reason.
func TestFailedStepIsRepeatedLessOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := new(unconfirmed)
		network.cluster.Store(7)
		c := Config{
			Order: &order.Order{On: "m1", Clusters: []uint64{1}},
			Settings: Settings{
				Dir:            datadir.Dir{Root: t.TempDir(), FS: vfs.OS()},
				Name:           "m2",
				PeerURLs:       []string{"http://m2:2380"},
				InitialCluster: "m1=http://m1:2380,m2=http://m2:2380",
			},
			Network: network,
			Pause:   time.Second,
			OnWait:  func(string) {},
			Logger:  zap.NewNop(),
		}
		// The end of the test stops the member.
		go func() { _ = Obey(t.Context(), c) }()
		expect := func(d time.Duration, least, most int64) {
			t.Helper()
			time.Sleep(d)
			synctest.Wait()
			if n := network.rejoins.Swap(0); n < least || n > most {
				t.Errorf("the member has tried %d rejoins in %v, want %d to %d", n, d, least, most)
			}
		}
		// A short fault costs little time.
		expect(10*time.Second, 5, 11)
		expect(2*time.Minute, 4, 10)
		expect(10*time.Minute, 19, 21)
		// The earlier failures do not delay another step.
		network.cluster.Store(8)
		expect(2*time.Second, 2, 2)
	})
}
