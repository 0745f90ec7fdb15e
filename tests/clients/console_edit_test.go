package clients

import (
	clientv3 "go.etcd.io/etcd/client/v3"
)

func consoleEdits(s *store, b *tab) {
	b.open("keys?prefix=edits/")
	b.click("button", "New key")
	b.until(`document.activeElement.name === "key"`)
	b.press(`a\x01`) // continues the name of the folder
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
	b.see(".notice", "keeps that lease")
	b.click(".consent", "Discard")
	b.submit("Overwrite that change")
	s.expect("edits/a\x01", "mine")
	b.see(".value", "mine")
	b.see(".facts", hexID(lease))

	b.click("button", "Delete")
	b.see(".difference", "mine")
	b.lack(".notice", "lock") // a lease alone makes no lock
	s.put("edits/a\x01", "newer")
	b.click("dialog button", "Delete")
	b.see(".difference", "newer")
	s.expect("edits/a\x01", "newer")
	b.click(".consent", "Discard")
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
	b.click(".consent", "was deleted")
	b.click("button", "Overwrite that change")
	b.see(".notice", "has ended")
	b.click(".consent", "until somebody deletes it")
	b.submit("Save without the lease")
	s.expect("edits/a\x01", "kept")
	b.until("!" + asks)
}

// The button Back asks before it drops an edit.
func consoleBack(s *store, b *tab) {
	s.put("back/a", "old")
	b.open("leases")
	b.open(keyPage("back/a"))
	b.click("button", "Edit")
	b.fill("textarea", "unsaved")
	b.until(`!dispatchEvent(new Event("beforeunload", {cancelable: true}))`)
	b.until("history.back(), true")
	b.see("h2", "Leave this page?")
	b.screenshot("leave")
	b.click("button", "Stay")
	b.until(`find("textarea", "")?.value === "unsaved" && location.hash.includes("back")`)
	b.until("history.back(), true")
	b.submit("Leave")
	b.see("h1", "Leases")
	s.expect("back/a", "old")

	b.open(keyPage("back/a"))
	b.click("button", "Edit") // without a change, there is no question
	b.see("h2", "Edit this key")
	b.until("history.back(), true")
	b.see("h1", "Leases")
}
