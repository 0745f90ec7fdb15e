package clients

import (
	"fmt"
	"strings"
)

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
	b.see(".versions time", ":")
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

// A search in a history shows its progress and early revisions, and new changes appear while it continues.
func consoleLongHistory(s *store, b *tab) {
	s.put("long/quiet", "v")
	b.see("h1", "Overview")
	// Until window.over is set, the search does not get beyond its first page, which has found nothing.
	b.until(`window.realFetch ??= fetch, window.fetch = async (url, init) => {
		const response = await realFetch(url, init);
		if (url !== "api/history" || JSON.parse(init.body).since || window.over) return response;
		const page = await response.json();
		window.searched ??= page.current;
		return Response.json({...page, items: [], early: page.items, next: btoa(searched), searched, done: 0.4, compacted: undefined});
	}`)
	b.open("keys?prefix=long/")
	b.see("[role=status]", "Searching…40 %")
	b.see(".changes.early", "long/quiet")
	s.put("long/new", "v")
	b.see(".changes:not(.early)", "long/new")
	b.screenshot("long-history")
	b.until("window.over = true")
	b.see(".changes:not(.early)", "long/quiet")
	b.lack("main", "Searching")
	b.count(".changes tbody tr", 2)

	for i := range 60 {
		s.put("long/new", fmt.Sprint(i))
	}
	b.see(".changes tbody tr:first-child", fmt.Sprint(s.put("long/last", "v")))
	for _, rows := range []int{25, 50} {
		b.count(".changes tbody tr", rows)
		b.click(".detail button", "Show more")
	}
	b.count(".changes tbody tr", 63)
}
