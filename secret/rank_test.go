package secret

import (
	"testing"

	"github.com/coordd/coordd/api/coorddpb"
)

func TestMayLackLive(t *testing.T) {
	for _, c := range []struct {
		live, dead int
		want       bool
	}{
		{MaxReported - 1, 0, false},
		{MaxReported, 0, true},
		{MaxReported - 1, 1, false},
		{0, MaxReported, false},
	} {
		r := &coorddpb.MemberReport{UnixMs: 100 * day, Setup: new(coorddpb.Setup)}
		for i := range c.live + c.dead {
			u := &coorddpb.UsedCredentials{ExpiryUnixMs: 200 * day, LifetimeMs: 200 * day}
			if i >= c.live {
				u = &coorddpb.UsedCredentials{ExpiryUnixMs: 99 * day, LifetimeMs: hour, IdleMs: day}
			}
			r.Setup.Credentials = append(r.Setup.Credentials, u)
		}
		if got := MayLackLive(r); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
