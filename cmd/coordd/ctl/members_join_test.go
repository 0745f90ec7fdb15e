package ctl

import (
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// foundBySeeds starts m1, m2 and m3 with --join and --expect 3. A member at the host "again" is named m3.
func (l *lab) foundBySeeds() {
	l.found("m1", "m2", "m3")
	l.restart(func(c *embed.Config) {
		c.InitialCluster = ""
		c.Join = []string{"m1:2380", "m2:2380", "m3:2380"}
		c.Expect = 3
		if c.Name == "again" {
			c.Name = "m3"
		}
	})
}

// The machine m3 is created again at a new address. No other member needs an edit.
func TestNewMemberWaitsForItsName(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.foundBySeeds()
		l.stop("m3")
		var waiter sync.WaitGroup
		waiter.Go(func() { l.start("again") })
		l.settle()
		l.lacks("member list", "again")

		l.lacks("member remove m3", "--join")
		waiter.Wait()
		l.settle()
		l.want("status", 0, "3 of 3 work")
		l.findings("")
		l.want("member add m2 --peer-urls http://m4:2380", 0, "has this name already", "m2=http://m4:2380")
	})
}

// With etcd's flags, it is rejoin that adds the new machine.
func TestRejoinNamesTheHolderOfItsName(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.found("m1", "m2", "m3")
		l.stop("m3")
		l.settle()
		rejoin := func(name string) string {
			return "rejoin --yes -- --name " + name + " --data-dir " + l.path("again") +
				" --initial-advertise-peer-urls http://again:2380" +
				" --initial-cluster m1=http://m1:2380,m2=http://m2:2380," + name + "=http://again:2380"
		}
		l.want(rejoin("m4"), 1, "unhealthy cluster", "first remove it with `member remove`")
		_, step, _ := strings.Cut(l.want(rejoin("m3"), 1, "its name is taken", "http://m3:2380"), "run `")
		step, _, _ = strings.Cut(step, "`")
		l.want(step, 0, "removed")
		l.want(rejoin("m3"), 0, "is ready to join")
	})
}

// One member is down, and another has lost its disk. Starting the first brings both back.
func TestDoctorAdvisesStartBeforeRebuild(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.foundBySeeds()
		l.stop("m2", "m3")
		must.OK(l.t, os.RemoveAll(l.path("m2")))
		var waiter sync.WaitGroup
		waiter.Go(func() { l.start("m2") })
		l.settle()
		l.wantOneScreen(l.want("doctor", 1, "m2 runs, but has no data", "whether m3 has newer data", "start m3 with its data"))

		l.start("m3")
		waiter.Wait()
		l.settle()
		l.want("status", 0, "3 of 3 work")
	})
}
