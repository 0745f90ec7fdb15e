package releases

import (
	"errors"
	"testing"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/tests/cluster"
)

// Beside a release below level 5, members of either release refuse isolation, and record no owners.
func TestOwnersWaitForTheirLevel(t *testing.T) {
	eachBelow(t, member.OwnerLevel, func(t *testing.T, r *release) {
		c := cluster.Prepare(t, 3, "--bcrypt-cost=4")
		c.Members[0].Use(r.program(t))
		c.Start(t)
		run(t, cluster.Program(t), "auth", "enable", "--add-root", "--user", "root:"+password, "--endpoints", c.Members[1].ClientURL)
		for _, m := range c.Members[:2] {
			cl := must.Get(client.New([]string{m.ClientURL}, client.WithCredentials("root", password)))(t)
			defer cl.Close()
			if _, err := cl.Users().IsolateLeases(t.Context(), "root", 1); !errors.Is(err, errs.ErrOwnersUnsupported) {
				t.Errorf("%s: isolation: %v", m.Name, err)
			}
			id := client.LeaseID(must.Get(cl.Grant(t.Context(), 600))(t).ID)
			if l := must.Get(cl.TimeToLive(t.Context(), id, client.WithOwner()))(t); l.TTL <= 0 || l.Owner != "" {
				t.Errorf("%s: lease %v", m.Name, l)
			}
		}
	})
}
