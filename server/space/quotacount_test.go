package space

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/requestpb"
	"github.com/coordd/coordd/internal/test/must"
)

// A count with two results is due. The errors are those of its first attempt.
func TestRun(t *testing.T) {
	for name, x := range map[string]struct {
		leadsAfter           time.Duration
		countErr, proposeErr error
		want                 time.Duration // until the results are stored
		warnings             int
	}{
		"leader":              {want: countCheck},
		"follower at first":   {leadsAfter: time.Second, want: time.Second},
		"compacted meanwhile": {countErr: errs.ErrCompacted, want: 2 * countCheck},
		"wrong data":          {countErr: errs.ErrDiverged, want: 2*countCheck + countPause, warnings: 1},
		"no quorum":           {proposeErr: errs.ErrTimeout, want: 2*countCheck + countPause, warnings: 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			var stored []time.Duration
			begin := time.Now()
			core, logs := observer.New(zap.WarnLevel)
			c := &QuotaCounter{
				Logger: zap.New(core),
				Due:    func() bool { return len(stored) < 2 },
				Leads:  func() bool { return time.Since(begin) >= x.leadsAfter },
				Count: func(context.Context) (_ []*requestpb.QuotaCountRequest, err error) {
					err, x.countErr = x.countErr, nil
					return []*requestpb.QuotaCountRequest{{}, {}}, err
				},
				Propose: func(context.Context, *requestpb.InternalRaftRequest) (_ any, err error) {
					if err, x.proposeErr = x.proposeErr, nil; err == nil {
						stored = append(stored, time.Since(begin))
					}
					return nil, err
				},
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			must.OK(t, c.Run(ctx))
			if !slices.Equal(stored, []time.Duration{x.want, x.want}) || logs.Len() != x.warnings {
				t.Errorf("%s: stored after %v with %d warnings, want %v and %d", name, stored, logs.Len(), x.want, x.warnings)
			}
		})
	}
}

// A caller waits for a quick count, but a slow one does not make its call time out.
func TestAwait(t *testing.T) {
	for _, x := range []struct{ count, timeout, want time.Duration }{
		{0, time.Hour, 0},
		{countCheck, time.Hour, countCheck},
		{time.Minute, time.Hour, countTimeout},
		{time.Minute, countTimeout, countTimeout / 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			begin := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), x.timeout)
			defer cancel()
			c := &QuotaCounter{Due: func() bool { return time.Since(begin) < x.count }}
			if c.Await(ctx); time.Since(begin) != x.want {
				t.Errorf("count of %v, timeout %v: waited %v, want %v", x.count, x.timeout, time.Since(begin), x.want)
			}
		})
	}
}
