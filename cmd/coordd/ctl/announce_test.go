package ctl

import (
	"testing"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/testenv"
)

// With authentication, a cluster that is rebuilt on new machines admits the voters in its --join, and nobody else.
func TestRebuildAnnouncesListedVoters(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.found("m5")
		snapshot := l.path("snapshot.db")
		l.want("put k v --endpoints m5:2379", 0)
		l.want("user add root:secret --endpoints m5:2379", 0)
		l.want("auth enable --endpoints m5:2379", 0)
		l.want("snapshot save "+snapshot+" --endpoints m5:2379 --user root:secret", 0)
		l.stop("m5")

		l.flags = func(c *embed.Config) {
			c.InitialCluster = ""
			c.Join = []string{"m1:2380", "m2:2380"}
			c.Expect = 2
		}
		l.want("rebuild --yes --on m1 --voters 2 --use "+snapshot+" -- --name m1 --data-dir "+l.path("m1")+
			" --initial-advertise-peer-urls http://m1:2380", 0)
		l.start("m1")
		l.settle()

		l.wantNoJoin("m4", false, "coordd member add new --peer-urls http://m4:2380 --endpoints http://m1:2379 --user root")
		l.start("m2")
		l.settle()
		l.want("member list --endpoints m1:2379 --user root:secret", 0, "started, m2, http://m2:2380, http://m2:2379, false")
	})
}
