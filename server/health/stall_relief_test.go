package health

import (
	"context"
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
		want   bool
		takes  time.Duration
	}{
		"nobody serves":     {takes: timeout},
		"another leads":     {leader: 3, want: true},
		"this member leads": {leader: 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			begin := time.Now()
			got, _ := Relief{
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
			}.Relieve(t.Context())
			if got != c.want || time.Since(begin) != c.takes {
				t.Errorf("%s: got %t after %v", name, got, time.Since(begin))
			}
		})
	}
}
