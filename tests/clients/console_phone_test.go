package clients

import (
	"strings"

	"github.com/chromedp/chromedp"
)

// On a phone, nothing is wider than the screen, and no card has to be scrolled sideways.
func consolePhone(s *store, b *tab) {
	const key = "phone/configuration/of/the/service/with-a-rather-long-name"
	s.put(key, "old")
	s.put(key, settings)
	s.enqueue("phone/jobs/nightly-report", "")
	lease, _ := s.enqueue("phone/jobs/nightly-report", "")
	s.must(s.RoleAdd(s.ctx(), "readers-of-the-configuration"))
	s.must(s.RoleGrantPermission(s.ctx(), "readers-of-the-configuration", key, "", 0))
	b.do(chromedp.EmulateViewport(390, 844))
	fits := func(name string) {
		b.t.Helper()
		b.screenshot("phone-" + name)
		b.until(`[document.documentElement, ...all(".card"), ...all("form")].every((e) => e.scrollWidth <= Math.min(e.clientWidth, 390))`)
	}
	for _, page := range []struct{ name, address, text string }{
		{"overview", "overview", "Works"}, {"folder", "keys?prefix=phone/", "Undo"}, {"locks", "locks", "Waiter 1"},
		{"leases", "leases", "of 30 min"}, {"lease", "leases?id=" + hexID(lease), "Revoke"},
		{"users", "users", "readers-of"}, {"activity", "activity", "phone/jobs"},
		{"history", keyPage(key) + "&tab=history", "replicas"}, {"value", keyPage(key), "Download"},
	} {
		b.open(strings.ReplaceAll(page.address, "%2F", "/"))
		b.see("main", page.text)
		fits(page.name)
	}
	b.click("button", "Edit")
	b.see("h2", "Edit this key")
	fits("edit")
}
