package clients

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/tests/cluster"
)

// The page offers a login if its session is denied, as for a certificate that names no user.
func consoleRefusedSession(_ *store, b *tab) {
	b.see("h1", "Overview")
	b.until(`window.realFetch ??= fetch, window.fetch = async (url, init) =>
		url === "api/session" ? Response.json({code: 7, message: "etcdserver: permission denied"}, {status: 403}) : realFetch(url, init)`)
	b.open("leases")
	b.see("h2", "Log in")
	b.submit("Cancel")
	b.click("aside button", "Log in")
	b.see("h2", "Log in")
}

// A page of another origin cannot call the routes, although the member allows all origins for its API.
func consoleForeignPage(t *testing.T, browser context.Context, console string) {
	foreign := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<p>foreign") }))
	defer foreign.Close()
	b := newTab(t, browser, foreign.URL)
	b.tolerant.Store(true)
	b.until(`window.results = [], [{}, {"Coordd-Console": ""}].map((headers) =>
		fetch(%s, {method: "POST", headers, body: "{}"}).then((r) => r.status, () => "blocked").then((r) => results.push(r)))`, console+"api/list")
	b.until(`results.sort().join() === "403,blocked"`)
}

func consoleUsers(t *testing.T, browser context.Context) {
	c := cluster.New(t, 1, "--unsafe-no-fsync", "--bcrypt-cost=4")
	s := newStore(t, c)
	s.put("apps/shop/color", "blue")
	s.put("shared/motd", "hello")
	s.put("secret/plan", "hidden", clientv3.WithLease(s.lease(1800)))
	s.enqueue("secret/lock", "")
	own, _ := s.enqueue("apps/shop/lock", "")
	b := newTab(t, browser, s.console+"#/users")
	b.see(".notice", "Authentication is disabled")
	addUsers(b)
	b.screenshot("users")
	s.must(s.AuthEnable(s.ctx()))

	b.open("keys")
	b.see("h2", "Log in")
	b.screenshot("login")
	b.logIn("alice", "first")
	b.see(".notice", "invalid user ID or password")
	b.logIn("alice", "second")
	b.see(".row", "apps/2", "shared/1")
	b.see(".notice", "only the keys that your roles permit")
	b.see(".changes", "apps/shop/color")
	b.lack("main", "secret")
	b.screenshot("few-rights")
	b.fill("[type=search]", "o")
	b.click(".row", "shared/motd")
	b.see(".value", "hello")
	b.lack("button", "Edit")
	b.click(".row", "apps/shop/color")
	b.click("button", "Edit")
	b.fill("textarea", "green")
	c.Members[0].Stop() // ends the token, and the page logs in again
	c.Members[0].Restart(t)
	b.submit("Save")
	b.see(".value", "green")
	b.open("keys")
	b.click(".changes button", "Undo")
	b.see(".notice", "may not read and write")
	b.submit("Undo 1 change")
	b.open(keyPage("apps/shop/color"))
	b.see(".value", "blue")
	b.open(keyPage("secret/plan"))
	b.see(".notice", "Permission denied")
	for page, text := range map[string]string{"locks": "apps/shop/lock", "leases": hexID(own), "users": "apps/shop/", "overview": "Users with the role root", "activity": "No access"} {
		b.open(page)
		b.see("main", text)
		b.lack("main", "secret")
		b.lack("button", "New")
	}

	b.until("window.old = true")
	b.click("button", "Log out")
	b.until("!window.old")
	b.logIn("root", "secret")
	b.see("aside", "root")
	b.open("users")
	b.clickInRow("shop", "Revoke the permission for shared/")
	b.submit("Revoke")
	b.lack("tr", "shared/")
	b.clickInRow("alice", "Revoke shop")
	b.submit("Revoke")
	b.see("tr", "alicenone")
	for _, name := range []string{"alice", "shop"} {
		b.clickInRow(name, "Delete")
		b.submit("Delete")
		b.lack("tr", name)
	}
}

// addUsers adds root, and alice with the role shop.
func addUsers(b *tab) {
	setPassword := func(password, button string) {
		b.fill("[name=password]", password)
		b.fill("[name=again]", password)
		b.submit(button)
	}
	for name, password := range map[string]string{"root": "secret", "alice": "first"} {
		b.click("button", "New user")
		b.fill("[name=name]", name)
		setPassword(password, "Add")
	}
	b.clickInRow("alice", "Change password")
	setPassword("second", "Change")
	b.click("button", "New role")
	b.fill("[name=name]", "shop")
	b.submit("Add")
	for key, access := range map[string]string{"apps/shop/": "READWRITE", "shared/": "READ"} {
		b.clickInRow("shop", "Grant permission")
		b.fill("[name=key]", key)
		b.choose("scope", "prefix")
		b.choose("access", access)
		b.submit("Grant")
		b.see("tr", "prefix "+key)
	}
	for user, role := range map[string]string{"alice": "shop", "root": "root"} {
		b.clickInRow(user, "Grant role")
		b.choose("role", role)
		b.submit("Grant")
		b.see("tr", user+role)
	}
}

// coordd console lets a browser without a certificate use a cluster that demands one.
func consoleCommand(t *testing.T, browser context.Context) {
	ca := testcert.New(t)
	server, root := ca.Issue(t.TempDir(), "member", "127.0.0.1"), ca.Issue(t.TempDir(), "root")
	m := cluster.NewMember(t, "m1")
	endpoint := strings.Replace(m.ClientURL, "http:", "https:", 1)
	m.Use(cluster.Program(t), "--listen-client-urls", endpoint, "--advertise-client-urls", endpoint, "--unsafe-no-fsync",
		"--cert-file", server.CertFile, "--key-file", server.KeyFile, "--client-cert-auth", "--trusted-ca-file", ca.File)
	m.Restart(t)
	flags := []string{"--endpoints", endpoint, "--cacert", ca.File, "--cert", root.CertFile, "--key", root.KeyFile, "--command-timeout=1m", "--dial-timeout=1m"}
	for _, args := range []string{"put color blue", "user add root --no-password", "auth enable"} {
		run(t, cluster.Program(t), append(strings.Fields(args), flags...)...)
	}
	address := serveConsole(t, flags...)
	withoutSecret, _, _ := strings.Cut(address, "#")
	newTab(t, browser, withoutSecret).see(".notice", "lacks the secret")
	b := newTab(t, browser, address)
	b.see(".verdict", "Healthy")
	b.see("aside", "root")
	b.see(".command", "--cacert "+ca.File+" --cert "+root.CertFile)
	b.until(`!location.href.includes("secret")`)
	b.open(keyPage("color"))
	b.click("button", "Edit")
	b.fill("textarea", "green")
	b.submit("Save")
	b.see(".value", "green")
	b.see(".badge.good", "Live")
	b.open("keys")
	b.click(".changes button", "Undo")
	b.see(".difference .removed", "green")
	b.submit("Undo 1 change")
	b.open(keyPage("color"))
	b.see(".value", "blue")
}

// serveConsole runs coordd console until the test ends, and returns its address.
func serveConsole(t *testing.T, flags ...string) string {
	cmd := command(t, cluster.Program(t), append([]string{"console"}, flags...)...)
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	address, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(address)
}

// With a secret, coordd console has the rights of root, or those of a folder of credentials.
func consoleWithSecret(t *testing.T, browser context.Context) {
	program, m, dir := cluster.Program(t), cluster.NewMember(t, "m1"), t.TempDir()
	https, file := strings.NewReplacer("http:", "https:").Replace, dir+"/cluster.secret"
	run(t, program, "secret", "new", file)
	m.Use(program, "--secret-file", file, "--unsafe-no-fsync", "--listen-client-urls", https(m.ClientURL), "--advertise-client-urls", https(m.ClientURL),
		"--listen-peer-urls", https(m.PeerURL), "--initial-advertise-peer-urls", https(m.PeerURL), "--initial-cluster", "m1="+https(m.PeerURL))
	m.Restart(t)
	with := func(args ...string) []string {
		return append(args, "--endpoints", https(m.ClientURL), "--command-timeout=1m", "--dial-timeout=1m")
	}
	run(t, program, with("credentials", "shop", "--prefix", "shop/", "--out", dir, "--secret-file", file)...)
	run(t, program, with("put", "shop/color", "blue", "--ttl=1h", "--credentials", dir)...)
	edit := func(user string, flags ...string) *tab {
		b := newTab(t, browser, serveConsole(t, with(flags...)...))
		b.see("aside", user)
		b.open(keyPage("shop/color"))
		b.click("button", "Edit")
		b.fill("textarea", "by "+user)
		b.submit("Save")
		b.see(".value", "by "+user)
		b.see(".badge.good", "Live")
		return b
	}
	b := edit("shop", "--credentials", dir)
	b.open(keyPage("other"))
	b.see(".notice", "Permission denied")

	b = edit("root", "--secret-file", file)
	b.open("overview")
	b.see(".verdict", "Healthy")
	b.see(".command", "--secret-file "+file)
	b.open("leases")
	b.see("tr", "shop")
	b.open("users")
	b.click("button", "New role")
	b.fill("[name=name]", "readers")
	b.submit("Add")
	b.see("tr", "readers")
	fillTenant(b, "blog", "")
	b.click("dialog footer button", "Add")
	b.see("dialog p", "Tenant blog has the prefix /tenants/blog/")
	b.submit("Close")
	b.open("activity")
	b.see("main", "m1")
	b.lack("main", "No access")
}
