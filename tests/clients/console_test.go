package clients

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/coordd/coordd/internal/testcert"
	"github.com/coordd/coordd/tests/cluster"
)

// TestConsole uses all pages and actions of the console in Chromium.
func TestConsole(t *testing.T) {
	t.Parallel()
	browser := startChromium(t)
	s := newStore(t, cluster.New(t, 1, "--unsafe-no-fsync"))
	for _, test := range []struct {
		name string
		run  func(*store, *tab)
	}{
		{"tree", consoleTree}, {"values", consoleValues}, {"edits", consoleEdits}, {"history", consoleHistory},
		{"locks", consoleLocks}, {"leases", consoleLeases}, {"keyboard", consoleKeyboard},
		{"refused session", consoleRefusedSession},
	} {
		t.Run(test.name, func(t *testing.T) { test.run(&store{t, s.Client, s.console}, newTab(t, browser, s.console)) })
	}
	t.Run("foreign page", func(t *testing.T) { consoleForeignPage(t, browser, s.console) })
	t.Run("users", func(t *testing.T) { consoleUsers(t, browser) })
	t.Run("dead members", func(t *testing.T) { consoleDeadMembers(t, browser) })
	t.Run("command", func(t *testing.T) { consoleCommand(t, browser) })
}

// store changes a cluster beside the console. Its methods fail the test after an error.
type store struct {
	t testing.TB
	*clientv3.Client
	console string // address at the first member
}

func newStore(t testing.TB, c *cluster.Cluster) *store {
	return &store{t, c.Etcd(t), c.Members[0].ClientURL + "/console/"}
}

func (s *store) ctx() context.Context {
	ctx, cancel := context.WithTimeout(s.t.Context(), limit)
	s.t.Cleanup(cancel)
	return ctx
}

func (s *store) must(_ any, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// put writes a key, and returns the revision.
func (s *store) put(key, value string, opts ...clientv3.OpOption) int64 {
	s.t.Helper()
	resp, err := s.Put(s.ctx(), key, value, opts...)
	s.must(resp, err)
	return resp.Header.Revision
}

// expect waits until a key has a value. "missing" stands for no key.
func (s *store) expect(key, value string) {
	s.t.Helper()
	cluster.Eventually(s.t, pageLimit, func() error {
		resp, err := s.Get(s.ctx(), key)
		got := "missing"
		if err == nil && len(resp.Kvs) > 0 {
			got = string(resp.Kvs[0].Value)
		}
		if err == nil && got != value {
			err = fmt.Errorf("%q is %.80q, want %.80q", key, got, value)
		}
		return err
	})
}

func (s *store) lease(seconds int64) clientv3.LeaseID {
	s.t.Helper()
	resp, err := s.Grant(s.ctx(), seconds)
	s.must(resp, err)
	return resp.ID
}

// enqueue joins the queue of a lock or an election as clients do, and returns the lease and the fencing token.
func (s *store) enqueue(name, value string) (clientv3.LeaseID, int64) {
	id := s.lease(1800)
	return id, s.put(fmt.Sprintf("%s/%x", name, id), value, clientv3.WithLease(id))
}

func hexID(id clientv3.LeaseID) string { return fmt.Sprintf("%016x", id) }

// keyPage returns the page of a key.
func keyPage(key string) string {
	return "keys?key=" + strings.ReplaceAll(url.QueryEscape(key), "+", "%20")
}

// markup would run a script, or at least add an element, if a page took it for HTML.
const markup = `<img src=x onerror="alert(1)"><marquee>`

const settings = `{"replicas":3,"image":"registry.example/api:2.14.0","limits":{"cpu":"500m","memory":"1Gi"},"regions":["eu-west","us-east"],"id":9007199254740993,"canary":false}`

func consoleTree(s *store, b *tab) {
	b.open("keys")
	b.see(".detail", "No changes")
	for _, key := range []string{"config/api/timeout", "config/worker/threads", "config/features", "services/api/10.0.0.7", "services/api/10.0.0.8", "/registry/pods/a", "version"} {
		s.put(key, "8")
	}
	s.put("config/api/settings", settings)
	b.see(".changes", "config/api/settings", "Created") // without a reload
	b.see(".row", "config/4", "services/2", "version")
	b.click(".row", "config/")
	b.click(".row", "api/")
	b.see(".path", "config/api/")
	b.see(".changes", "config/api/timeout")
	b.lack(".changes", "version")
	b.screenshot("folder")
	b.click("button", "Pause")
	b.see("button", "Continue")
	s.put("config/api/retries", "3")
	b.see(".row", "retries")
	b.lack(".changes", "retries")
	b.click("button", "Continue")
	b.see(".changes", "retries")
	undone := s.put("config/api/retries", "30")
	b.clickInRow(fmt.Sprint(undone), "Undo")
	b.see(".difference .removed", "30")
	b.see(".notice", "only in the folder config/api/")
	b.lack(".command", "revert")
	b.screenshot("undo")
	b.submit("Undo")
	s.expect("config/api/retries", "3")
	b.clickInRow(fmt.Sprint(undone), "Undo")
	b.click("button", "Undo")
	b.see(".notice", "has changed again")
	b.submit("Cancel")

	var puts []clientv3.Op
	for i := range 120 {
		puts = append(puts, clientv3.OpPut(fmt.Sprintf("many/Item-%03d", i), ""))
	}
	s.must(s.Txn(s.ctx()).Then(puts...).Commit())
	b.open("keys?prefix=many/")
	b.see(".row", "Item-099")
	b.lack(".row", "Item-100")
	b.click(".row", "Show more")
	b.see(".row", "Item-119")
	b.fill("[type=search]", "item-11")
	b.count("[aria-label=Results] .row", 10)
	b.screenshot("search")
	b.click(".row", "many/Item-117")
	b.see(".detail", "The value is empty")

	deleted, err := s.Delete(s.ctx(), "many/", clientv3.WithPrefix())
	s.must(deleted, err)
	b.see(".detail", "This key does not exist")
	b.click(".path a", "many/")
	b.see(".changes", "120 deleted")
	b.click("button", "Undo")
	b.see(".command", fmt.Sprintf("coordd revert --endpoints %s --dry-run --prefix --rev %d many/", strings.TrimSuffix(s.console, "/console/"), deleted.Header.Revision-1))
	b.see("p", "including all later changes")
}

func consoleValues(s *store, b *tab) {
	s.put("config/api/settings", settings)
	b.open(keyPage("config/api/settings"))
	b.see(".value.json", `"id": 9007199254740993`)
	b.screenshot("value")
	b.click(".choice button", "Text")
	b.see(".value.text", settings)
	b.click(".choice button", "Hex")
	b.see(".value.hex", "00000000  7b 22 72 65")

	s.put("odd/"+markup, markup)
	s.put("odd/\xff\x00\\é\u202e", "\x00\x01\xfe\xff")
	b.open("keys?prefix=odd/")
	b.click(".row", markup)
	b.see(".value", markup)
	b.see(".path", markup)
	b.click(".tabs a", "History")
	b.see(".difference", markup)
	b.until(`!document.querySelector("main img, marquee")`)
	b.click(".row", `\xff\x00\\é\xe2\x80\xae`)
	b.see(".value.hex", "00 01 fe ff")
	b.screenshot("binary")
	b.click("button", "Edit")
	b.fill("textarea", "00 f")
	b.click("button", "Save")
	b.see(".notice", "not hex")
	b.fill("textarea", "00 ff 0d")
	b.submit("Save")
	s.expect("odd/\xff\x00\\é\u202e", "\x00\xff\r")

	large := strings.Repeat(strings.Repeat("0123456789", 400)+"\n", 263) + "the end"
	s.put("odd/large", large)
	b.click(".row", "large")
	b.see(".facts", "1 MiB")
	b.lack(".value", "the end")
	b.click("button", "Show all")
	b.see(".value", "the end")
	b.click(".tabs a", "History")
	s.put("odd/large", large+" has moved")
	b.see(".difference .added", "the end has moved")
	b.see(".history", ", current")
	b.click("button", "Edit")
	b.until(`(e => e && (e.focus(), e.setSelectionRange(0, 0), true))(find("textarea", ""))`)
	b.press("!")
	b.submit("Save")
	s.expect("odd/large", "!"+large+" has moved")
	b.see(".value", "!0123")
	// The test reads the file of a download in the page, because the browser would save it.
	b.until(`URL.createObjectURL = (blob) => (window.saved = blob.size, "#/keys"), HTMLAnchorElement.prototype.click = () => {}`)
	b.click("button", "Download")
	b.until("window.saved === %s", len(large)+11)
}

func consoleEdits(s *store, b *tab) {
	b.open("keys?prefix=edits/")
	b.click("button", "New key")
	b.fill("[name=key]", `edits/a\x01`)
	b.fill("textarea", "first\nünï")
	b.submit("Save")
	s.expect("edits/a\x01", "first\nünï")
	b.see(".value", "ünï")

	b.click("button", "New key")
	b.fill("[name=key]", `edits/a\x01`)
	b.click("button", "Save")
	b.see(".notice", "already exists")
	b.submit("Cancel")

	b.click("button", "Edit")
	b.fill("textarea", "mine")
	lease := s.lease(1800)
	s.put("edits/a\x01", "theirs", clientv3.WithLease(lease))
	b.click("button", "Save")
	b.see(".difference .added", "theirs")
	b.see(".notice", "Nothing was written")
	b.screenshot("conflict")
	s.expect("edits/a\x01", "theirs")
	b.submit("Overwrite that change")
	s.expect("edits/a\x01", "mine")
	b.see(".value", "mine")
	b.see(".facts", hexID(lease))

	b.click("button", "Delete")
	b.see(".difference", "mine")
	s.put("edits/a\x01", "newer")
	b.click("dialog button", "Delete")
	b.see(".difference", "newer")
	s.expect("edits/a\x01", "newer")
	b.submit("Delete anyway")
	s.expect("edits/a\x01", "missing")

	const asks = `!dispatchEvent(new Event("beforeunload", {cancelable: true}))`
	s.put("edits/a\x01", "leased", clientv3.WithLease(lease))
	b.see(".value", "leased")
	b.click("button", "Edit")
	b.fill("textarea", "kept")
	b.until(asks)
	s.must(s.Revoke(s.ctx(), lease))
	b.click("button", "Save")
	b.see(".notice", "The key was deleted")
	b.click("button", "Overwrite that change")
	b.see(".notice", "has ended")
	b.submit("Save without the lease")
	s.expect("edits/a\x01", "kept")
	b.until("!" + asks)
}

func consoleHistory(s *store, b *tab) {
	const key = "config/worker/settings"
	changed := strings.NewReplacer(`"replicas":3`, `"replicas":30`, "2.14.0", "2.15.1").Replace(settings)
	first := s.put(key, settings)
	s.put(key, changed)
	b.open(keyPage(key) + "&tab=history")
	b.see(".difference .removed", `"replicas": 3,`)
	b.see(".difference .added", `"replicas": 30,`)
	s.must(s.Delete(s.ctx(), key))
	b.see(".versions", "Deleted")
	b.click("button", "Restore the deleted value")
	b.submit("Revert")
	s.expect(key, changed)
	b.count(".versions a", 4)
	b.click(".versions a", "Changed")
	b.see(".difference .removed", "2.14.0")
	b.screenshot("history")
	b.click(".versions a:last-of-type", "Created")
	b.see(".history h3", fmt.Sprint("Revision ", first))
	b.click("button", "Revert to this version")
	b.see(".difference .added", "2.14.0")
	b.screenshot("revert")
	b.submit("Revert")
	s.expect(key, settings)

	s.must(s.Compact(s.ctx(), s.put("version", "9")))
	s.put(key, "after the compaction")
	b.see(".versions", "are compacted")
	b.count(".versions a", 2)
	b.click(".versions a:last-of-type", "")
	b.see(".history", "The version before this one is compacted")
	b.click("button", "Revert to this version")
	b.submit("Revert")
	s.expect(key, settings)
}

func consoleLocks(s *store, b *tab) {
	b.open("locks")
	b.see("main", "Nobody holds a lock")
	holder, token := s.enqueue("jobs/nightly-report", "")
	waiter, _ := s.enqueue("jobs/nightly-report", "")
	s.enqueue("jobs/nightly-report", "")
	s.enqueue("scheduler", "node-a.example:8443")
	s.enqueue("scheduler", "node-b.example:8443")
	b.see(".queue tr", fmt.Sprint("Holder", hexID(holder), token), "Waiter 1"+hexID(waiter), "Waiter 2", "of 30 min", "node-a.example", "Candidate 1")
	b.see(".queue header", "2 waiting", "Election")
	b.screenshot("locks")
	s.enqueue(markup, markup)
	b.see(".queue h2", markup)
	b.see(".queue td", markup)
	b.until(`!document.querySelector("main img, marquee")`)
	b.fill("[type=search]", "jobs/")
	b.count(".queue", 1)

	b.click(".queue a", hexID(holder))
	b.see("main td", "jobs/nightly-report/")
	b.screenshot("lease")
	b.click("button", "Revoke")
	b.submit("Revoke")
	b.see("main", "This lease does not exist")
	b.open("locks")
	b.see(".queue tr", "Holder"+hexID(waiter))
}

func consoleLeases(s *store, b *tab) {
	id := s.lease(3600)
	for i := range 5 {
		s.put(fmt.Sprint("services/db/10.0.1.", i), "up", clientv3.WithLease(id))
	}
	b.open("leases")
	b.see("tr", "services/db/10.0.1.0", "and 2 more", "of 1 h")
	b.screenshot("leases")
	var last clientv3.LeaseID
	for range 55 {
		last = s.lease(1800)
	}
	b.count("tbody tr", 50)
	b.click("button", "Show more")
	b.see("tr", hexID(last), hexID(id))
	b.fill("[type=search]", hexID(id))
	b.press(kb.Enter)
	b.see("h2", hexID(id))
	b.click("td a", "services/db/10.0.1.4")
	b.see(".value", "up")
}

func consoleKeyboard(s *store, b *tab) {
	s.put("!first/key", "old")
	b.see("h1", "Overview")
	b.press("2")
	b.see(".row", "!first/")
	b.do(chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error { // press types a character although the page prevents it
		_, err := chromedp.Call(ctx, input.DispatchKeyEvent, input.DispatchKeyEventParams{Type: "keyDown", Key: "/", Text: "/"})
		return err
	}))
	b.until(`document.activeElement.type === "search"`)
	b.press(kb.ArrowDown + kb.ArrowDown + kb.ArrowRight)
	b.see(".nested .row", "key")
	b.press(kb.ArrowDown + kb.Enter)
	b.see(".value", "old")
	b.see("button", "Edit")
	b.until(`find("button", "Delete").focus(), true`)
	b.press(kb.Enter)
	b.see("h2", "Delete this key")
	b.press(kb.Escape)
	b.until(`!document.querySelector("dialog") && document.activeElement.textContent === "Delete"`)
	b.do(chromedp.KeyEvent(kb.Tab, chromedp.KeyModifiers(chromedp.ModifierShift)))
	b.press(kb.Enter)
	b.until(`document.activeElement.id === "value" && (document.activeElement.select(), true)`)
	b.press("new")
	b.do(chromedp.KeyEvent(kb.Enter, chromedp.KeyModifiers(chromedp.ModifierCtrl)))
	s.expect("!first/key", "new")
	b.see(".value", "new")

	const dark = `getComputedStyle(document.body).backgroundColor === "rgb(15, 18, 23)"`
	b.theme("dark")
	b.until(dark)
	b.click("button", "Light or dark")
	b.until("!(" + dark + ")")
	b.click("button", "Light or dark")
	b.until(dark)
}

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
	b.open(keyPage("secret/plan"))
	b.see(".notice", "Permission denied")
	for page, text := range map[string]string{"locks": "apps/shop/lock", "leases": hexID(own), "users": "apps/shop/", "overview": "Users with the role root"} {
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
		b.until(`find("select", "").value = %s`, access)
		b.submit("Grant")
		b.see("tr", "prefix "+key)
	}
	for user, role := range map[string]string{"alice": "shop", "root": "root"} {
		b.clickInRow(user, "Grant role")
		b.until(`find("select", %s) && (find("select", "").value = %s)`, role, role)
		b.submit("Grant")
		b.see("tr", user+role)
	}
}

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
	b.screenshot("no-quorum")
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
	cmd := command(t, cluster.Program(t), append([]string{"console"}, flags...)...)
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = cmd.Process.Kill(), cmd.Wait() }()
	address, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	withoutSecret, _, _ := strings.Cut(address, "#")
	newTab(t, browser, withoutSecret).see(".notice", "lacks the secret")
	b := newTab(t, browser, strings.TrimSpace(address))
	b.see(".verdict", "Healthy")
	b.see("aside", "root")
	b.until(`!location.href.includes("secret")`)
	b.open(keyPage("color"))
	b.click("button", "Edit")
	b.fill("textarea", "green")
	b.submit("Save")
	b.see(".value", "green")
	b.see(".badge.good", "Live")
}
