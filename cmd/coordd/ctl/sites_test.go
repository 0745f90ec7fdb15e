package ctl

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// byJoin makes the members of a lab find each other by --join. Names that begin with r are replicas.
func byJoin(c *embed.Config) {
	c.InitialCluster, c.Join = "", []string{"m1:2380"}
	if c.Replica = c.Name[0] == 'r'; c.Name == "m1" {
		c.Expect = 1
	}
}

func TestReplicas(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.flags = byJoin
		for _, name := range []string{"m1", "m2", "m3", "r1", "r2"} { // more than --max-learners
			l.start(name)
			l.settle()
		}
		l.want("status", 0, "r1 replica works", "r2 replica works", "3 of 3 work")
		l.want("member list -w json", 0, `"isLearner":true,"isReplica":true`)
		l.want("put k v --endpoints r1:2379", 0)
		l.want("get k --endpoints r2:2379", 0, "k v")
		l.want("member add l1 --learner --peer-urls http://l1:2380", 0) // replicas do not count
		x := strings.Fields(l.want("member add x --replica --peer-urls http://x:2380", 0, "added as replica"))[1]
		l.settle()
		l.want("doctor", 1, "at http://x:2380", "It is a read replica")
		l.want("member remove x", cli.ExitArguments, "no name before its first start")
		l.want("member remove "+x, 0)
		l.want("move-leader r1", 1, "bad leader transferee", "a read replica or a learner cannot lead")
		for _, command := range []string{"defrag", "endpoint status", "endpoint health", "endpoint hashkv"} {
			l.want(command+" --cluster", 0, "m1:2379", "r1:2379", "r2:2379")
		}

		l.stop("r1")
		must.OK(l.t, os.RemoveAll(l.path("r1")))
		l.settle()
		l.wantNoJoin("r1", false, "start it with --replica")
		l.start("r1")
		l.settle()
		l.want("status", 2, "r1 replica works", "3 of 3 work")
		l.want("member promote r1", 0)
		l.settle()
		l.want("status", 2, "r1 voter works", "4 of 4 work")

		l.stop("m3") // a replica must not take the place of a voter
		must.OK(l.t, os.RemoveAll(l.path("m3")))
		l.settle()
		l.wantNoJoin("m3", true, "start it without --replica")
	})
}

func TestReplicaOnAnOldCopyOfItsDisk(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.flags = byJoin
		for _, name := range []string{"m1", "m2", "m3", "r1"} {
			l.start(name)
			l.settle()
		}
		l.stop("r1")
		must.OK(l.t, os.CopyFS(l.path("old"), os.DirFS(l.path("r1"))))
		l.start("r1")
		l.write(20, 10, 100*time.Millisecond)
		l.stop("r1")
		must.OK(l.t, errors.Join(os.RemoveAll(l.path("r1")), os.Rename(l.path("old"), l.path("r1"))))
		var started sync.WaitGroup
		started.Go(func() { l.start("r1") })
		l.write(30, 10, time.Second)
		if out := l.want("doctor", 1, "r1 gets no entries", "The voters do not wait"); strings.Contains(out, "overrule") {
			l.t.Error(out)
		}
		l.want(l.advised(l.findings("", "member-behind", "history-grows", "founding-flags")[0], `(move-leader \w+)`), 0)
		started.Wait()
		l.want("get app/config/key --endpoints r1:2379", 0, "vvv")
	})
}

// A client keeps many short leases through each member, although the leader needs long to hear from a majority.
func TestLeasesOverSlowLinks(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		names := []string{"m1", "m2", "m3"}
		l.found(names...)
		keepers := map[string][]*client.Keeper{}
		for _, name := range names {
			c := l.nodes[name].Client()
			for range 100 {
				lease, err := c.Grant(l.t.Context(), 5)
				must.OK(l.t, err)
				keepers[name] = append(keepers[name], c.KeepAlive(l.t.Context(), client.LeaseID(lease.ID)))
			}
		}
		for _, from := range names {
			for _, to := range names {
				l.delay(from, to, 100*time.Millisecond)
			}
		}
		l.wait(20 * time.Second)
		for name, all := range keepers {
			if kept := slices.DeleteFunc(all, func(k *client.Keeper) bool { return k.Err() != nil }); len(kept) != 100 {
				l.t.Errorf("%s has kept %d of 100 leases", name, len(kept))
			}
		}
	})
}

func TestReplicaWithoutVoters(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.flags = byJoin
		for _, name := range []string{"m1", "r1"} {
			l.start(name)
			l.settle()
		}
		l.want("user add root:secret", 0)
		l.want("auth enable", 0)
		l.stop("m1")
		l.settle()
		l.want("get k --consistency s --user root:secret --endpoints r1:2379", 1, "a login with a password needs a leader")
	})
}

// wantNoJoin checks that a member without data cannot join.
func (l *lab) wantNoJoin(name string, replica bool, reason string) {
	l.t.Helper()
	cfg := embed.NewConfig()
	cfg.Name, cfg.Dir, cfg.Join, cfg.Replica = name, l.path(name), []string{"m1:2380"}, replica
	cfg.AdvertisePeerURLs, cfg.PeerDialer = []string{"http://" + name + ":2380"}, l.network.Dial
	ln, err := l.network.Listen(name + ":2380")
	must.OK(l.t, err)
	cfg.PeerListeners = append(cfg.PeerListeners, ln)
	ctx, cancel := context.WithTimeout(l.t.Context(), 20*time.Second)
	defer cancel()
	if _, err := embed.Start(ctx, cfg); err == nil || !strings.Contains(err.Error(), reason) {
		l.t.Fatalf("want %q, got %v", reason, err)
	}
}

func TestReplicasWaitForTheLevel(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.flags = func(c *embed.Config) { byJoin(c); c.MaxFormatLevel = 3 }
		l.found("m1")
		l.want("member add r1 --replica --peer-urls http://r1:2380", 1, "replicas wait for format level 4")
		l.wantNoJoin("r1", true, "replicas wait for format level 4")
	})
}

// A replica that is slow or full says so, and the voters go on.
func TestReplicaInTrouble(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.flags = func(c *embed.Config) {
			if byJoin(c); c.Replica {
				c.QuotaBytes = 200_000
			}
		}
		l.found("m1")
		l.start("r1")
		l.settle()
		l.throttle("m1", "r1", 100*time.Millisecond)
		l.write(200, 1000, time.Second/20)
		l.want("endpoint status --endpoints r1:2379", 0, "does not keep up")
		l.throttle("m1", "r1", 0)
		l.settle()
		l.want("status", 0, "r1 replica works")
		if _, err := l.nodes["r1"].Client().Put(l.t.Context(), "k", "v"); !errors.Is(err, errs.ErrNoSpace) {
			l.t.Errorf("a put at the full replica: %v", err)
		}
		l.settle()
		l.want("put k v", 0)
		l.want("status", 0, "Alarms: none")
	})
}

// A replica with a larger quota cannot fill the voters without bound.
func TestReplicaFillsTheQuota(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.flags = func(c *embed.Config) {
			if byJoin(c); !c.Replica {
				c.QuotaBytes = 200_000
			}
		}
		l.found("m1")
		l.start("r1")
		l.settle()
		l.want("put k "+strings.Repeat("v", 300_000)+" --endpoints r1:2379", 0)
		l.settle()
		l.want("status", 2, "NOSPACE on m1")
	})
}

func TestReplicaFromAnOldCopy(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.flags = byJoin
		for _, name := range []string{"m1", "m2", "r1"} {
			l.start(name)
			l.settle()
		}
		l.stop("r1")
		must.OK(l.t, os.CopyFS(l.path("old"), os.DirFS(l.path("r1"))))
		l.start("r1")
		l.write(5, 10, time.Second)
		l.stop("r1")
		must.OK(l.t, errors.Join(os.RemoveAll(l.path("r1")), os.Rename(l.path("old"), l.path("r1"))))
		term := func() uint64 {
			r, err := l.nodes["m1"].Client().Put(l.t.Context(), "k", "v")
			must.OK(l.t, err)
			return r.Header.RaftTerm
		}
		before := term()
		l.start("r1")
		if l.settle(); term() != before {
			l.t.Error("the replica has caused an election")
		}
		l.want("status", 2, "m1 leads")
		l.want("move-leader m2", 0)
		l.settle()
		l.want("status", 0, "r1 replica works")
	})
}

func TestPriorities(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.flags = func(c *embed.Config) { c.LeaderPriority = map[string]int{"m2": 1, "m3": -1}[c.Name] }
		l.found("m1", "m2", "m3")
		l.want("status", 0, "m2 leads", "Priorities: m1 0, m2 1, m3 -1")
		for range 3 { // an orderly stop passes over the arbiter
			l.stop("m2")
			l.wait(time.Second / 2)
			l.want("status", 2, "m1 leads")
			l.start("m2")
			l.wait(5 * time.Second)
			l.want("status", 0, "m1 leads")
			l.wait(time.Minute)
			l.want("status", 0, "m2 leads")
		}
		l.lead("m3") // the arbiter hands over soon, but m2 has had its fourth setback
		l.wait(time.Minute)
		l.want("status", 0, "m1 leads")
		l.wait(time.Minute / 2)
		l.want("status", 0, "m2 leads")

		l.wait(11 * time.Minute) // and now it begins anew
		l.lead("m1")
		l.wait(15 * time.Second)
		l.want("status", 0, "m2 leads")
	})
}

func TestPreferredVoterThatIsBehind(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.flags = func(c *embed.Config) { c.LeaderPriority = map[string]int{"m2": 1}[c.Name] }
		l.found("m1", "m2", "m3")
		l.lead("m1")
		l.throttle("m1", "m2", 100*time.Millisecond)
		for range 60 { // no write waits for a transfer that cannot succeed
			begin := time.Now()
			if l.write(1, 6000, 0); time.Since(begin) > time.Second/10 {
				l.t.Fatalf("a put has taken %v", time.Since(begin))
			}
			l.wait(time.Second / 2)
		}
		l.throttle("m1", "m2", 0)
		l.settle()
		l.want("status", 2, "m2 leads", "A link is slow") // the symptom lingers
		l.settle()
		l.want("status", 0, "m2 leads")
	})
}
