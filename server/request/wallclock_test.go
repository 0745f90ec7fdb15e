package request

import (
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/rpcpb"
)

func TestClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const h, silent = time.Hour, -1
		var own time.Duration
		c := &WallClock{Own: func() time.Time { return time.Now().Add(own) }, Logger: zap.NewNop()}
		for i, step := range []struct{ own, second, third, want time.Duration }{
			{0, h, 0, 0}, {0, h, silent, 0}, {h, 0, 0, h}, {-time.Second, 0, 0, -time.Second},
			{-h, 0, h, 0}, {-h, 0, silent, 0}, {0, silent, silent, 0}, {-h, -h, 0, -h},
		} {
			own = step.own
			d := &coorddpb.DescribeResponse{Header: &rpcpb.ResponseHeader{}}
			for id, offset := range []time.Duration{0, step.second, step.third, 9 * h} {
				m := &coorddpb.MemberDescription{Member: &rpcpb.Member{ID: uint64(id), IsLearner: id == 3}, ClockOffsetMs: offset.Milliseconds()}
				if d.Members = append(d.Members, m); offset != silent {
					m.Report = &coorddpb.MemberReport{UnixMs: 1}
				}
			}
			c.compare(d)
			if time.Sleep(interval); time.Until(c.Now()) != step.want {
				t.Errorf("step %d: the clock is off by %v, want %v", i, time.Until(c.Now()), step.want)
			}
		}
	})
}
