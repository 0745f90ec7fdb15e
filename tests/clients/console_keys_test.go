package clients

import (
	"fmt"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
)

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
	s.put("a/version", "")
	b.fill("[type=search]", "version") // a key that begins with the text is first, and is not repeated
	b.see(".hint", "2 of ")
	b.until(`all("[aria-label=Results] .row").map((e) => e.textContent).join() === "version,a/version"`)
	b.fill("[type=search]", "item-11")
	b.count("[aria-label=Results] .row", 10)
	b.screenshot("search")
	b.click(".row", "many/Item-117")
	b.see(".detail", "The value is empty")

	s.must(s.Delete(s.ctx(), "many/", clientv3.WithPrefix()))
	b.see(".detail", "This key does not exist")
	b.click(".path a", "many/")
	b.see(".changes", "120 deleted")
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
