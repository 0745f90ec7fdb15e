package clients

import (
	"fmt"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const submitButton = "dialog footer button:last-child"

// sendsNothing checks that a function makes the page send no write. A form sends it in the handler of its event.
func (b *tab) sendsNothing(act func()) {
	b.t.Helper()
	b.until(`window.writes = 0, window.realFetch ??= fetch, window.fetch = (url, init) =>
		(writes += url === "api/v3/kv/txn", realFetch(url, init))`)
	act()
	b.until("writes === 0")
}

// needsConsent checks that the open form has a box to check, and that repeated clicks and keys do not submit it.
func (b *tab) needsConsent(text string) {
	b.t.Helper()
	b.see(".consent", text)
	b.see(submitButton+"[aria-busy=false]", "")
	b.sendsNothing(func() {
		b.mouse(".consent", text, 2) // the box can appear below the pointer
		b.mouse(submitButton, "", 2)
		b.mouse(submitButton, "", 1)
		for range 2 {
			b.do(chromedp.KeyEvent(kb.Enter, chromedp.KeyModifiers(chromedp.ModifierCtrl)))
			b.press(kb.Enter)
		}
	})
}

// No form overwrites another person's value without a separate action for just that value.
func consoleConflicts(s *store, b *tab) {
	for _, form := range []struct {
		key    string
		open   func(key string)
		action string
		result string
	}{
		{"conflicts/edit", func(string) {
			b.click("button", "Edit")
			b.fill("textarea", "mine")
		}, "Overwrite that change", "mine"},
		{"conflicts/new", func(key string) {
			b.click("button", "New key")
			b.fill("[name=key]", key)
			b.fill("textarea", "mine")
		}, "Overwrite that key", "mine"},
		{"conflicts/delete", func(string) { b.click("button", "Delete") }, "Delete anyway", "missing"},
		{"conflicts/revert", func(string) {
			b.click(".tabs a", "History")
			b.click(".versions a", "Created")
			b.click("button", "Revert to this version")
		}, "Revert anyway", "first"},
	} {
		s.put(form.key, "first")
		s.put(form.key, "second")
		b.open(keyPage(form.key))
		b.see(".value", "second")
		form.open(form.key)
		b.sendsNothing(func() { b.mouse(submitButton, "", 2) }) // the first click has opened the form
		for _, theirs := range []string{"theirs", "theirs again"} {
			discard := fmt.Sprint("Discard the value of revision ", s.put(form.key, theirs))
			b.mouse(submitButton, "", 1)
			b.needsConsent(discard)
			b.see(".difference", theirs)
			s.expect(form.key, theirs)
			b.mouse(".consent", discard, 1)
		}
		b.submit(form.action)
		s.expect(form.key, form.result)
	}
}

// A key whose lease has ended becomes permanent only by a separate action.
func consoleEndedLease(s *store, b *tab) {
	const key = "ended/record"
	lease := s.lease(1800)
	s.put(key, "up", clientv3.WithLease(lease))
	s.must(s.Revoke(s.ctx(), lease))
	b.open(keyPage(key) + "&tab=history")
	b.click("button", "Restore the deleted value")
	b.mouse(submitButton, "Revert", 1)
	b.needsConsent("until somebody deletes it")
	s.expect(key, "missing")
	b.click(".consent", "")
	b.submit("Revert without the lease")
	s.expect(key, "up")
}

// A new key outlives the lease of the key that it replaces, and a consent is for one name only.
func consoleNewKey(s *store, b *tab) {
	lease := s.lease(1800)
	s.must(s.Txn(s.ctx()).Then( // both keys have the same revision
		clientv3.OpPut("new/a", "theirs"),
		clientv3.OpPut("new/b", "leased", clientv3.WithLease(lease)),
	).Commit())
	b.open("keys")
	b.click("button", "New key")
	b.fill("[name=key]", "new/a")
	b.fill("textarea", "mine")
	b.click("button", "Save")
	b.click(".consent", "Discard")
	b.fill("[name=key]", "new/b")
	b.lack(".consent", "")
	b.click("button", "Save")
	b.see(".notice", "has the lease "+hexID(lease), "Your key gets no lease")
	b.screenshot("new-key-conflict")
	b.needsConsent("Discard")
	b.click(".consent", "Discard")
	b.submit("Overwrite that key")
	s.must(s.Revoke(s.ctx(), lease))
	s.expect("new/a", "theirs")
	s.expect("new/b", "mine")
}
