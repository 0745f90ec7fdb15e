package membership

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/rpcpb"
)

// informants answer questions with answer.
type informants struct {
	asked  int
	answer func(to uint64) (*peerpb.InfoResponse, error)
}

func (i *informants) Info(_ context.Context, to uint64, r *peerpb.InfoRequest) (*peerpb.InfoResponse, error) {
	i.asked++
	if !r.Confirmed {
		return nil, errors.New("only a confirmed list can prove a removal")
	}
	return i.answer(to)
}

// A removed member ends when another member confirms the removal, or after it has asked for some time.
// A member of the cluster continues.
func TestRemoval(t *testing.T) {
	removed := func(to uint64) (*peerpb.InfoResponse, error) {
		return &peerpb.InfoResponse{ClusterId: 9, MemberId: to, Members: []*rpcpb.Member{{ID: 2}, {ID: 3}}}, nil
	}
	for name, x := range map[string]struct {
		applied bool
		leader  uint64 // 1 is the member itself; only 2 is connected
		answer  func(to uint64) (*peerpb.InfoResponse, error)
		end     bool
	}{
		"removed and confirmed":      {applied: true, answer: removed, end: true},
		"removed, others are silent": {applied: true, answer: func(uint64) (*peerpb.InfoResponse, error) { return nil, errors.New("silent") }, end: true},
		"removed without a notice":   {answer: removed, end: true},
		"leader is not connected":    {leader: 3, answer: removed, end: true},
		"connected to the leader":    {leader: 2, answer: removed},
		"leader":                     {leader: 1, answer: removed},
		"no leader, not removed": {answer: func(to uint64) (*peerpb.InfoResponse, error) {
			return &peerpb.InfoResponse{ClusterId: 9, MemberId: to, Members: []*rpcpb.Member{{ID: 1}, {ID: 2}}}, nil
		}},
		"another cluster": {answer: func(to uint64) (*peerpb.InfoResponse, error) {
			return &peerpb.InfoResponse{ClusterId: 8, MemberId: to}, nil
		}},
	} {
		t.Run(name, func(t *testing.T) {
			m, c := newMembership(t)
			c.active = []uint64{2}
			synctest.Test(t, func(t *testing.T) {
				applied := make(chan struct{})
				if x.applied {
					close(applied)
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()
				ask := &informants{answer: x.answer}
				r := &Removal{Membership: m, ClusterID: 9, DataDir: "dir", Informant: ask,
					Leader: func() uint64 { return x.leader }, Applied: applied, ElectionTimeout: time.Second}
				if err := r.Wait(ctx); (err != nil) != x.end {
					t.Errorf("ended with %v", err)
				}
				if x.end && ask.asked == 0 {
					t.Error("nobody was asked")
				}
			})
		})
	}
}
