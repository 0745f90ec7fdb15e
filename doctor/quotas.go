package doctor

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/pkg/keytext"
)

// namedQuotas is the largest number of prefixes that get a finding of their own.
const namedQuotas = 10

// quotas reports the prefixes that are near a limit. A description has the fullest first.
func (e *exam) quotas() {
	e.quotaSum()
	for i, q := range e.Quotas {
		switch {
		case q.Fullness() < nearQuota:
			return
		case i == namedQuotas:
			e.add("prefix-quota", Urgent, "More prefixes have used 80 % of their quotas.", "Their puts are refused at the limit.",
				Step{"See all quotas:", e.command("quota", "list")})
			return
		}
		e.quota(q)
	}
}

// quota reports the nearer limit of a quota.
func (e *exam) quota(q *coorddpb.Quota) {
	prefix := string(q.Prefix)
	raise := func(free, flag string, to int64) Step {
		return Step{free + " Or raise the limit as root, if the members have the space:", e.command("quota", "set", flag, fmt.Sprint(to)) + " -- " + keytext.Command(prefix)}
	}
	if keys := (&coorddpb.Quota{Keys: q.Keys, MaxKeys: q.MaxKeys}); keys.Fullness() == q.Fullness() {
		e.add("prefix-quota", Urgent, fmt.Sprintf("The prefix %s has %d of %d keys.", keytext.Key(q.Prefix), q.Keys, q.MaxKeys),
			"At the limit, new keys below it are refused. Other prefixes are not affected.",
			raise("Delete keys below it that are no longer needed.", "--keys", 2*max(q.Keys, q.MaxKeys)))
		return
	}
	e.add("prefix-quota", Urgent, fmt.Sprintf("The prefix %s has %s of %s, with its history.", keytext.Key(q.Prefix), size(q.Bytes), size(q.MaxBytes)),
		"At the limit, puts below it are refused. Other prefixes are not affected.",
		raise("Delete keys below it that are no longer needed. Their bytes, and those of old versions, are free after "+
			"the next compaction (docs/rbac.md#when-a-prefix-is-full).", "--bytes", 2*max(q.Bytes, q.MaxBytes)))
}

// quotaSum reports limits that together do not protect the store. A description may lack some, so it errs on the quiet side.
func (e *exam) quotaSum() {
	var sum float64 // of the prefixes that no other one with such a limit contains
	for _, q := range e.Quotas {
		if !slices.ContainsFunc(e.Quotas, func(o *coorddpb.Quota) bool { return o != q && o.MaxBytes > 0 && bytes.HasPrefix(q.Prefix, o.Prefix) }) {
			sum += float64(q.MaxBytes)
		}
	}
	for _, m := range e.members {
		if store := m.Report.GetSpace().GetQuotaBytes(); store > 0 && sum > float64(store)/2 {
			e.add("quotas-exceed-store", Advice,
				fmt.Sprintf("The quotas of prefixes permit %s, and %s has a quota of %s.", size(int64(min(sum, 1<<62))), m.name, size(store)),
				"The data file can need twice the bytes of the keys. So tenants could fill it within their limits, which stops the writes of all.",
				Step{"Lower these limits, or raise --quota-backend-bytes of all members:", e.command("quota", "list")})
			return
		}
	}
}
