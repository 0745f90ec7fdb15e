package clients

import (
	"fmt"
	"time"

	"github.com/chromedp/chromedp"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// join adds an instance to a group.
func (s *store) join(group string, shards int, record string) clientv3.LeaseID {
	id := s.lease(3600)
	s.put(fmt.Sprintf("%s.group/instances/lease-%x", group, id), fmt.Sprintf(`{"shards":%d,"record":%q}`, shards, record), clientv3.WithLease(id))
	return id
}

func consoleServices(s *store, b *tab) {
	b.open("locks")
	b.click("main a", "Jobs and shards")
	b.see("main", "No jobs or groups")

	var owners []clientv3.LeaseID
	for i := range 3 {
		owners = append(owners, s.join("billing", 10_000, fmt.Sprintf("10.0.0.%d:8080", i)))
	}
	var claims []clientv3.Op
	for shard := range 10_000 {
		owner := owners[min(shard/3334, 1+shard%2)] // one range, and two instances that partly alternate
		claims = append(claims, clientv3.OpPut(fmt.Sprint("billing.group/claims/10000/", shard), "", clientv3.WithLease(owner)))
		if len(claims) == 100 {
			s.must(s.Txn(s.ctx()).Then(claims...).Commit())
			claims = nil
		}
	}
	s.join("billing", 16, "10.0.0.9:8080")
	s.join(markup, 4, markup)
	const run = `{"state":%q,"error":%q,"holder":%q,"token":"1","period_ms":3600000,"took_ms":42000,"start":%q,"due":%[4]q}`
	now := time.Now().Format(time.RFC3339)
	s.put("cron/backup.last-run", fmt.Sprintf(run, "succeeded", "", "web-1 coordd[4711]", now))
	s.put("cron/old.last-run", fmt.Sprintf(run, "succeeded", "", "web-2", "2020-06-15T12:00:00Z"))
	s.put("cron/sweep.last-run", fmt.Sprintf(run, "started", "", "web-2", now))
	s.put(markup+".last-run", fmt.Sprintf(run, "failed", markup, markup, now))
	b.see(".jobs tr", "cron/backup", "succeeded overdue", "2020-06-1", "abandoned", "has failed: "+markup)
	b.count(".jobs button", 3)
	b.see(".group header", "4 instances, 10,000 shards", markup+"4 without an owner")
	b.see(".group td", "0–3333", "9997, 9999", "10.0.0.2:8080", fmt.Sprintf("%q", markup), "have 16 shards")
	const harmless = `!document.querySelector("main img, marquee") && all("main *").length < 1000`
	b.until(harmless)
	b.screenshot("services")
	b.until(`all(".group").at(-1).scrollIntoView(), true`)
	b.screenshot("shards")

	b.open("overview")
	b.see("main", "Problems of jobs and shards", "Job cron/old", "locks --forget --endpoints http", markup)
	b.until(harmless)
	b.screenshot("service-findings")

	b.press("7")
	b.clickInRow("cron/old", "Forget")
	b.submit("Forget")
	b.lack(".jobs tr", "cron/old")
	b.do(chromedp.EmulateViewport(390, 844))
	b.until(`[document.documentElement, ...all(".card")].every((e) => e.scrollWidth <= Math.min(e.clientWidth, 390))`)

	for range 51 {
		s.join("web", 0, "")
	}
	const job = "0000000000000001-000000000000000"
	s.put("mails/jobs/"+job+"1", "first mail")
	s.put("mails/claims/"+job+"1", "", clientv3.WithLease(s.lease(3600)))
	s.put("mails/aside/"+job+"2", fmt.Sprintf(`{"attempts":20,"error":%q}`+"\n%[1]s", markup))
	b.see(".job-queue header", "1 set aside", "1 job, 1 worker")
	b.see(".job-queue td", "oldest job", "busy worker", "first mail", job+"2", "Attempt 20 has failed: "+markup)
	b.until(`!document.querySelector("main img, marquee")`)
	b.screenshot("job-queue")

	b.fill("[type=search]", "web")
	b.count(".group tbody tr", 50)
	b.click("button", "Show more")
	b.count(".group tbody tr", 51)
}
