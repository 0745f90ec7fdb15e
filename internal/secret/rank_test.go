package secret

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
)

// A monthly job is idle, while more short-lived users connect than a record holds.
func TestDeadCredentialsDisplaceNoLiveOnes(t *testing.T) {
	for _, kind := range []string{"expired", "revoked"} {
		inCluster(t, func(t *testing.T, c *gates) {
			g, running := &c.all[0], ""
			g.Start(Users{Generation: func(user string) string {
				if strings.HasPrefix(user, "revoked") && user != running {
					return ""
				}
				return "1"
			}})
			job := c.issue(365 * days)
			c.connect(0, job)
			for i := range maxUses + 1 {
				run := c.issue(365 * days)
				if kind == "expired" {
					run = c.issue(time.Second)
				}
				running = fmt.Sprint(kind, i)
				run.User = running
				c.connect(0, run)
				time.Sleep(2 * time.Second)
			}
			running = ""
			if used, _ := g.Uses(c.set); len(used) == 0 || used[0].ID != job.id() {
				t.Errorf("%s credentials have displaced the job", kind)
			}
		})
	}
}

func TestMayLackLive(t *testing.T) {
	for _, c := range []struct {
		release    string
		live, dead int
		want       bool
	}{
		{"0.8.0", MaxReported - 1, 0, false},
		{"0.8.0", MaxReported, 0, true},
		{"0.8.0", MaxReported - 1, 1, false},
		{"0.10.0", 0, MaxReported, false},
		{"0.7.0", 0, MaxReported, true},
	} {
		r := &coorddpb.MemberReport{Release: c.release, UnixMs: 100 * day, Setup: new(coorddpb.Setup)}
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
