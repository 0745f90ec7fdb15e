package clients

import (
	"context"
	"testing"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/tests/cluster"
)

// consoleNames checks that names of leases stay text, and that an expiry is marked.
func consoleNames(t *testing.T, browser context.Context) {
	members := cluster.New(t, 1, "--unsafe-no-fsync")
	members.AwaitLevel(t)
	s := newStore(t, members)
	c, err := client.New([]string{members.Members[0].ClientURL})
	s.must(c, err)
	defer c.Close()
	s.must(c.Put(s.ctx(), "short", "v", client.WithTTL(time.Second)))
	for name, opts := range map[string][]concurrency.SessionOption{"plain": nil, "marked": {concurrency.WithName(markup)}} {
		session, err := concurrency.NewSession(s.ctx(), c, append(opts, concurrency.WithTTL(time.Hour))...)
		s.must(session, err)
		defer session.Close()
		s.must(nil, concurrency.NewMutex(session, name).Lock(s.ctx()))
	}
	b := newTab(t, browser, s.console)
	const noElements = `!document.querySelector("main img, marquee")`
	b.open("locks")
	b.see(".queue td", markup)
	b.until(noElements)
	b.screenshot("names")
	b.open("leases")
	b.see("td .name", markup)
	b.until(noElements)
	b.screenshot("lease-names")
	b.click("td:has(div.name) a", "")
	b.see(".facts dt", "Name")
	b.open("keys")
	b.see(".change", "Expiredshort")
	consoleOwnLeases(s, c, browser, members.Members[0].ClientURL)
}

// consoleOwnLeases checks that a tenant sees its limit, and its lease without keys. It enables authentication.
func consoleOwnLeases(s *store, c *client.Client, browser context.Context, url string) {
	users := c.Users()
	s.must(users.Add(s.ctx(), "root", "secret"))
	s.must(users.GrantRole(s.ctx(), "root", "root"))
	s.must(users.Add(s.ctx(), "shop", "secret"))
	s.must(users.IsolateLeases(s.ctx(), "shop", 1))
	s.must(users.Enable(s.ctx()))
	shop, err := client.New([]string{url}, client.WithCredentials("shop", "secret"))
	s.must(shop, err)
	defer shop.Close()
	s.must(shop.Grant(s.ctx(), 3600, client.WithLeaseName("leaked")))
	b := newTab(s.t, browser, s.console)
	b.logIn("shop", "secret")
	b.see("aside", "shop")
	b.open("leases")
	b.see("td", "1 of 1: new ones are refused")
	b.see("tr", "leakedshop")
	b.screenshot("own-leases")
}
