package stall

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/api/peerpb"
)

// Member 1 has the disk that hangs, and member 2 never answers.
func TestRelief(t *testing.T) {
	const timeout = time.Minute
	for name, c := range map[string]struct {
		leader uint64 // in the answer of member 3; 0 if it does not answer either
		move   error
		want   bool
		moved  uint64
		takes  time.Duration
	}{
		"nobody serves":      {takes: timeout},
		"another leads":      {leader: 3, want: true},
		"this member leads":  {leader: 1, want: true, moved: 3},
		"the transfer fails": {leader: 1, move: errors.New("timeout"), moved: 3},
	} {
		synctest.Test(t, func(t *testing.T) {
			var moved uint64
			begin := time.Now()
			got := Relief{
				ID: 1, Voters: func() []uint64 { return []uint64{1, 2, 3} }, Timeout: timeout,
				Info: func(ctx context.Context, to uint64, r *peerpb.InfoRequest) (*peerpb.InfoResponse, error) {
					if to == 1 || !r.Confirmed {
						t.Errorf("%s: member %d gets the question %v", name, to, r)
					}
					if to == 3 && c.leader != 0 {
						return &peerpb.InfoResponse{MemberId: to, Leader: c.leader}, nil
					}
					<-ctx.Done()
					return nil, ctx.Err()
				},
				MoveLeader: func(ctx context.Context, to uint64) error {
					moved = to
					return errors.Join(c.move, ctx.Err())
				},
			}.Relieve(t.Context())
			if got != c.want || moved != c.moved || time.Since(begin) != c.takes {
				t.Errorf("%s: got %t after %v, transfer to %d", name, got, time.Since(begin), moved)
			}
		})
	}
}
