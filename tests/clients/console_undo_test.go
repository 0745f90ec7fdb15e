package clients

import (
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// An undo of one revision leaves later changes.
func consoleUndo(s *store, b *tab) {
	s.put("undo/retries", "3")
	undone := s.put("undo/retries", "30")
	s.put("undo/other", "later")
	b.open("keys?prefix=undo/")
	b.clickInRow(fmt.Sprint(undone), "Undo")
	b.see(".difference .removed", "30")
	b.see(".notice", "only in the folder undo/")
	b.screenshot("undo")
	b.submit("Undo 1 change")
	s.expect("undo/retries", "3")
	s.expect("undo/other", "later")

	s.put("undo/retries", "4")
	b.clickInRow(fmt.Sprint(undone), "Undo")
	b.see("h3", "Nothing to change")
	b.see(".left", "changed again", "undo/retries")
	b.lack("footer button", "Undo")
	b.click(".choice button", "all later")
	b.see("h3", "0 keys to create, 1 to update, 1 to delete")
	b.screenshot("undo-later")
	b.submit("Undo 2 changes")
	s.expect("undo/retries", "3")
	s.expect("undo/other", "missing")
}

// Neither an undo nor the history of a key restores a released lock.
func consoleUndoLocks(s *store, b *tab) {
	id, _ := s.enqueue("svc/lock", "v")
	lock := fmt.Sprintf("svc/lock/%x", id)
	s.put("svc/record", "v", clientv3.WithLease(id))
	s.put("svc/config", "v")
	deleted, err := s.Delete(s.ctx(), "svc/", clientv3.WithPrefix())
	s.must(deleted, err)
	b.open("keys?prefix=svc/")
	b.clickInRow(fmt.Sprint(deleted.Header.Revision), "Undo")
	b.see("h3", "1 key to create")
	b.click("label", "Also undo keys with a lease")
	b.see("h3", "2 keys to create")
	b.see(".left", "part of a lock or an election", lock)
	b.click("label", "Also undo keys with a lease")
	b.see(".left", "has or had a lease", "svc/record", lock)
	b.screenshot("undo-locks")
	b.submit("Undo 1 change")
	for key, value := range map[string]string{"svc/config": "v", "svc/record": "missing", lock: "missing"} {
		s.expect(key, value)
	}
	b.open(keyPage(lock) + "&tab=history")
	b.see(".hint", "part of a lock or an election")
	b.lack("button", "Restore")
}

// An undo of many keys leaves a change after its preview, and continues after a broken connection.
func consoleUndoMany(s *store, b *tab) {
	for first := 0; first < 300; first += 100 {
		var puts []clientv3.Op
		for i := first; i < first+100; i++ {
			puts = append(puts, clientv3.OpPut(fmt.Sprintf("lost/%03d", i), fmt.Sprint("value ", i)))
		}
		s.must(s.Txn(s.ctx()).Then(puts...).Commit())
	}
	s.put("lost/"+markup, markup, clientv3.WithLease(s.lease(1800)))
	ended := s.lease(1800)
	s.put("lost/leased", "v", clientv3.WithLease(ended))
	deleted, err := s.Delete(s.ctx(), "lost/", clientv3.WithPrefix())
	s.must(deleted, err)
	s.must(s.Revoke(s.ctx(), ended))
	b.open("keys?prefix=lost/")
	b.clickInRow(fmt.Sprint(deleted.Header.Revision), "Undo")
	b.see("h3", "300 keys to create")
	b.click("label", "Also undo keys with a lease")
	b.see("h3", "301 keys to create")
	b.see(".planned", "value 9", "and 291 more keys")
	b.see(".left", "has ended", "lost/leased")
	b.screenshot("undo-many")

	s.put("lost/200", "mine")
	s.put("lost/"+markup, "mine")
	// The first try gets no last line.
	b.until(`window.realFetch ??= fetch, window.fetch = async (url, init) => {
		if (url !== "api/undo") return realFetch(url, init);
		window.fetch = realFetch;
		return new Response('{"counts": {}, "done": 0, "reverted": 0}\n');
	}`)
	b.click("footer button", "Undo 301 changes")
	b.see("p", "The undo was interrupted")
	b.click("footer button", "Continue")
	b.see("h3", "Undid 299 changes", "2 keys left as they are: changed again")
	b.see(".left", "lost/200", markup)
	b.until(`!document.querySelector("main img, marquee")`)
	b.screenshot("undo-left")
	b.submit("Close")
	for key, value := range map[string]string{"lost/000": "value 0", "lost/299": "value 299", "lost/200": "mine", "lost/leased": "missing"} {
		s.expect(key, value)
	}
}
