package doctor

import (
	"fmt"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/internal/keytext"
)

// namedQuotas is the largest number of prefixes that get a finding of their own.
const namedQuotas = 10

// quotas reports the prefixes that are near a limit. A description has the fullest first.
func (e *exam) quotas() {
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
	raise := func(flag string, to int64) Step {
		return Step{"Or raise the limit, if the members have the space:", e.command("quota", "set", flag, fmt.Sprint(to)) + " -- " + keytext.Command(prefix)}
	}
	if keys := (&coorddpb.Quota{Keys: q.Keys, MaxKeys: q.MaxKeys}); keys.Fullness() == q.Fullness() {
		e.add("prefix-quota", Urgent, fmt.Sprintf("The prefix %s has %d of %d keys.", keytext.Key(q.Prefix), q.Keys, q.MaxKeys),
			"At the limit, new keys below it are refused. Other prefixes are not affected.",
			Step{Text: "Delete keys below it that are no longer needed."}, raise("--keys", 2*max(q.Keys, q.MaxKeys)))
		return
	}
	e.add("prefix-quota", Urgent, fmt.Sprintf("The prefix %s has %s of %s, with its history.", keytext.Key(q.Prefix), size(q.Bytes), size(q.MaxBytes)),
		"At the limit, puts below it are refused. Other prefixes are not affected.",
		Step{Text: "Delete keys below it that are no longer needed. Their bytes, and those of old versions, are free after the next compaction (docs/tenants.md)."},
		raise("--bytes", 2*max(q.Bytes, q.MaxBytes)))
}
