package clients

import (
	"context"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/cluster"
)

// TestConsole uses all pages and actions of the console in Chromium. The files console_*_test.go contain its parts.
func TestConsole(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	browser := startChromium(t)
	s := newStore(t, cluster.New(t, 1, "--unsafe-no-fsync"))
	for _, test := range []struct {
		name string
		run  func(*store, *tab)
	}{
		{"tree", consoleTree}, {"values", consoleValues}, {"edits", consoleEdits}, {"history", consoleHistory},
		{"locks", consoleLocks}, {"leases", consoleLeases}, {"keyboard", consoleKeyboard},
		{"refused session", consoleRefusedSession}, {"back", consoleBack}, {"long history", consoleLongHistory},
		{"undo", consoleUndo}, {"undo many", consoleUndoMany}, {"undo locks", consoleUndoLocks}, {"activity", consoleActivity},
		{"kubernetes", consoleKubernetes}, {"phone", consolePhone}, {"quotas", consoleQuotas},
		{"whole names", consoleWholeNames}, {"conflicts", consoleConflicts}, {"ended lease", consoleEndedLease},
		{"new key", consoleNewKey}, {"filters", consoleFilters},
	} {
		t.Run(test.name, func(t *testing.T) { test.run(&store{t, s.Client, s.console}, newTab(t, browser, s.console)) })
	}
	t.Run("foreign page", func(t *testing.T) {
		consoleForeignPage(t, browser, newStore(t, cluster.New(t, 1, "--unsafe-no-fsync", "--cors=*")).console)
	})
	t.Run("services", func(t *testing.T) {
		s := newStore(t, cluster.New(t, 1, "--unsafe-no-fsync"))
		consoleServices(s, newTab(t, browser, s.console))
	})
	t.Run("users", func(t *testing.T) { consoleUsers(t, browser) })
	t.Run("grants", func(t *testing.T) { consoleGrants(t, browser) })
	t.Run("tenants", func(t *testing.T) { consoleTenants(t, browser) })
	t.Run("names", func(t *testing.T) { consoleNames(t, browser) })
	t.Run("dead members", func(t *testing.T) { consoleDeadMembers(t, browser) })
	t.Run("frozen members", func(t *testing.T) { consoleFrozenMembers(t, browser) })
	t.Run("command", func(t *testing.T) { consoleCommand(t, browser) })
	t.Run("secret", func(t *testing.T) { consoleWithSecret(t, browser) })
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
