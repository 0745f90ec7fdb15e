package clients

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/tests/cluster"
)

// The overview shows a dead member, and lets a user log in without a quorum.
func consoleDeadMembers(t *testing.T, browser context.Context) {
	c := cluster.New(t, 3, "--unsafe-no-fsync", "--bcrypt-cost=4", "--console=read-only")
	s := newStore(t, c)
	cluster.Eventually(t, limit, func() error { _, err := s.Put(s.ctx(), "color", "blue"); return err })
	b := newTab(t, browser, s.console)
	b.see(".verdict", "Healthy", "Tolerates the failure of 1 voter")
	b.see("[aria-label=Members] tr", "Leader", "Works", "Safe")
	b.see(".legend", c.Members[0].Name+" reads")
	b.count(".plot canvas", 4)
	b.open(keyPage("color"))
	b.see(".value", "blue")
	b.see("aside", "Read-only")
	b.lack("main button", "Edit")
	b.lack("main button", "New key")
	b.open("overview")

	c.Members[2].Kill()
	b.see(".verdict", "Degraded", "Tolerates no failure")
	b.see(".finding", c.Members[2].Name)
	b.screenshot("dead-member")
	s = &store{t, c.Etcd(t, 0), s.console}
	for _, change := range []func() (any, error){
		func() (any, error) { return s.UserAdd(s.ctx(), "root", "secret") },
		func() (any, error) { return s.UserGrantRole(s.ctx(), "root", "root") },
		func() (any, error) { return s.AuthEnable(s.ctx()) },
	} {
		cluster.Eventually(t, limit, func() error { // a change of the leader can lose the response
			if _, err := change(); err != nil && !strings.Contains(err.Error(), "already exists") && !strings.Contains(err.Error(), "user name is empty") {
				return err
			}
			return nil
		})
	}
	b.see("h2", "Log in")
	c.Members[1].Kill()
	b.logIn("root", "secret")
	b.see(".verdict", "Unavailable")
	b.see(".finding", "1 of 3 voters")
	b.see(".finding", "start "+c.Members[1].Name)
	b.lack(".command", "--user root")
	b.click(".finding summary", "later steps")
	b.see(".command", "--user root")
	b.screenshot("no-quorum")
}

// No page shows old facts as present ones, at a member that is frozen and at one that has lost its quorum.
func consoleFrozenMembers(t *testing.T, browser context.Context) {
	c := cluster.New(t, 2, "--unsafe-no-fsync")
	s := newStore(t, c)
	cluster.Eventually(t, limit, func() error { _, err := s.Put(s.ctx(), "color", "blue"); return err })
	s.enqueue("jobs/nightly", "")
	frozen, alone := newTab(t, browser, c.Members[1].ClientURL+"/console/"), newTab(t, browser, s.console)
	frozen.see("main", "Healthy", "2 of 2", "Works")
	activity := newTab(t, browser, c.Members[1].ClientURL+"/console/#/activity")
	activity.see("header", "At member")
	alone.open(keyPage("color"))
	alone.see(".detail", "blue", "Live")
	alone.until(`fetch("api/changes", {method: "POST", headers: {"Coordd-Console": ""}, body: '{"prefix": true}'})
		.then((r) => (window.opened = r.ok, r.text())).then(() => window.ended = true)`)
	alone.until("window.opened")

	c.Members[1].Pause()
	frozen.see(".outdated", "out of date")
	frozen.see(".verdict", "Unknown")
	frozen.until(`!/Healthy|2 of 2|Works|Leader|Safe/.test(document.body.innerText)`)
	frozen.screenshot("frozen")
	activity.see(".outdated", "out of date")
	alone.see(".outdated", "out of date")
	alone.see(".detail", "Not live")
	alone.until("window.ended") // behind a load balancer, another member could confirm the page
	alone.screenshot("cut-off-key")
	for _, page := range []string{"locks", "leases", "users", "services"} {
		alone.open(page)
		alone.see("main."+page+" .outdated", "out of date")
	}
	late := newTab(t, browser, s.console+"#/keys") // has never had a session
	for _, b := range []*tab{alone, late} {
		for _, page := range []string{"keys", "locks", "leases", "users", "activity", "services"} {
			b.open(page)
			b.see("main."+page+" .no-quorum", c.Members[0].Name+" sees no leader with a quorum")
		}
	}
	alone.open("overview")
	alone.see(".verdict", "Unavailable", c.Members[0].Name+" sees no leader")
	alone.lack(".outdated", "")
	alone.screenshot("cut-off")
	alone.open(keyPage("color"))

	c.Members[1].Resume()
	frozen.see(".verdict", "Healthy")
	alone.see(".detail", "blue", "Live")
	for _, b := range []*tab{frozen, alone, activity, late} {
		b.lack(".outdated, .no-quorum", "")
	}
}

// The page of the activity names the busiest prefixes, clients, watchers and locks.
func consoleActivity(s *store, b *tab) {
	ctx, stop := context.WithCancel(s.t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	events := s.Watch(ctx, "busy/", clientv3.WithPrefix())
	lease := s.lease(1800)
	load.Go(func() {
		locks := services.NewLockClient(s.ActiveConnection())
		for tick := time.Tick(20 * time.Millisecond); ctx.Err() == nil; <-tick {
			if _, err := s.Put(ctx, "busy/"+markup+"/key", "v"); err == nil {
				<-events
			}
			if held, err := locks.Lock(ctx, &lockpb.LockRequest{Name: []byte("jobs/busy"), Lease: int64(lease)}); err == nil {
				_, _ = locks.Unlock(ctx, &lockpb.UnlockRequest{Key: held.Key}) // fails only at the end
			}
		}
	})
	b.see("h1", "Overview")
	b.press("6")
	b.see("[aria-label=Prefixes] a", "busy/"+markup)
	b.see("[aria-label=Clients] td", "127.0.0.1")
	b.see("[aria-label=Watchers] td", "busy/")
	b.see("[aria-label^=Locks] td", "jobs/busy")
	b.until(`!document.querySelector("main img, marquee")`)
	b.screenshot("activity")
	b.click("[aria-label=Prefixes] a", "busy/")
	b.see(".changes", "/key")
}
