package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/errs"
	once "github.com/coordd/coordd/apply/outcome"
	"github.com/coordd/coordd/server"
)

// The quota of the tenant. Its six keys do not all fit, and neither does their history between most compactions.
const (
	tenantPrefix = "tenant/"
	tenantKeys   = 3
	tenantBytes  = 900
)

// tenant writes below a prefix with a quota. It also creates and deletes quotas without limits for the keys of other
// clients, and notes the usage that members report.
type tenant struct {
	c     *cluster
	rng   *rand.Rand
	since int64 // a revision at which its quota existed, or 0
	puts  int
	seen  []usage

	refused   request // the last write with an id that its quota has refused
	refusedID once.ID
}

// usage is a quota as a member has reported it, at some revision from first to last.
type usage struct {
	*coorddpb.Quota
	first, last int64
	compacted   int64 // the compacted revision was at least this
	at          time.Duration
}

func newTenant(c *cluster) *tenant { return &tenant{c: c, rng: rand.New(rand.NewPCG(c.seed, 42000))} }

func (u *tenant) run() {
	for u.c.stop.Err() == nil {
		pause(u.c.stop, time.Duration(u.rng.Int64N(int64(600*time.Millisecond))))
		if m, n, life := u.c.pick(u.rng); n != nil {
			ctx, cancel := within(u.c.stop, life, 3*time.Second)
			u.c.waitResumed(ctx, m)
			u.step(ctx, m, n)
			cancel()
		}
	}
}

// step does one thing. After an error, either outcome is fine.
func (u *tenant) step(ctx context.Context, m int, n *server.Node) {
	measured := []string{tenantPrefix + "a", ttlPrefix, leasePrefix}
	other := []byte(measured[u.rng.IntN(len(measured))])
	switch x := u.rng.IntN(10); {
	case u.since == 0:
		r, err := n.SetQuota(ctx, &coorddpb.SetQuotaRequest{Prefix: []byte(tenantPrefix), MaxKeys: tenantKeys, MaxBytes: tenantBytes})
		if err == nil && ctx.Err() == nil {
			u.since = r.Header.Revision
		}
	case x == 0 && u.rng.IntN(3) == 0:
		_, _ = n.DeleteQuota(ctx, &coorddpb.DeleteQuotaRequest{Prefix: other})
	case x == 0:
		_, _ = n.SetQuota(ctx, &coorddpb.SetQuotaRequest{Prefix: other})
	case x < 3:
		u.observe(ctx, n)
	case x == 9:
		u.writeOnce(ctx, m, n)
	default:
		actions := []action{u.draw("a")}
		if x < 5 {
			actions = append(actions, u.draw("b"))
		}
		if o := u.c.do(ctx, 111, m, n, request{then: actions}); errors.Is(o.err, errs.ErrPrefixQuota) {
			u.c.reached(quotaReached)
			if !slices.ContainsFunc(actions, func(a action) bool { return a.kind == put }) {
				u.c.violate("a quota has refused a deletion: %v", o)
			}
		}
	}
}

// writeOnce sends a put with an id, which is large enough to be refused before it is proposed. First, a late attempt of
// the last refused one arrives.
func (u *tenant) writeOnce(ctx context.Context, m int, n *server.Node) {
	if late := (&op{req: u.refused}); u.refusedID.Write != nil && late.run(once.NewContext(ctx, u.refusedID), n) == nil && ctx.Err() == nil {
		u.c.violate("a write has run after its quota had refused it: %v", late)
	}
	u.puts++
	offer := n.BeginWrites()
	id := once.ID{Write: &coorddpb.WriteID{Client: 111, Slot: uint64(u.puts), Sequence: 1, Origin: offer.GetOrigin(), Since: offer.GetIndex()}}
	r := request{then: []action{{kind: put, key: tenantPrefix + "a0", value: fmt.Sprintf("of the tenant %260d", u.puts)}}}
	if o := u.c.do(once.NewContext(ctx, id), 111, m, n, r); errors.Is(o.err, errs.ErrPrefixQuota) {
		u.refused, u.refusedID = r, id
	}
}

func (u *tenant) draw(group string) action {
	key := fmt.Sprint(tenantPrefix, group, u.rng.IntN(3))
	if u.rng.IntN(4) == 0 {
		return action{kind: remove, key: key}
	}
	u.puts++
	return action{kind: put, key: key, value: fmt.Sprint("of the tenant ", u.puts, strings.Repeat(".", u.rng.IntN(40)))}
}

// observe notes the quotas at a member. It returns them, or nil after an error.
func (u *tenant) observe(ctx context.Context, n *server.Node) []*coorddpb.Quota {
	before, err := n.HashKV(ctx, 0)
	if err != nil {
		return nil
	}
	quotas, err := n.ListQuotas(ctx, false)
	if err != nil || n.LinearizableWait(ctx) != nil || ctx.Err() != nil { // what the quotas include is now published
		return nil
	}
	for _, q := range quotas {
		u.seen = append(u.seen, usage{q, before.HashRevision, n.Revision(), before.CompactRevision, u.c.now()})
	}
	return quotas
}

// finish notes the quotas at all members, which must have no count left.
func (u *tenant) finish() {
	for _, m := range u.c.all() {
		n, life := m.live()
		if n == nil {
			continue
		}
		quotas := u.observe(life, n)
		if u.since != 0 && len(quotas) == 0 || slices.ContainsFunc(quotas, (*coorddpb.Quota).GetCounting) {
			u.c.violate("at the end, %s has the quotas %v", m.name, quotas)
		}
	}
}

// recount returns the usage of a prefix at a revision, after a compaction.
func (r *replay) recount(prefix string, rev, compacted int64) (keys, bytes int64) {
	for key, versions := range r.keys {
		if !strings.HasPrefix(key, prefix) {
			continue
		}
		if r.at(key, rev).Version > 0 {
			keys++
		}
		if c := r.at(key, min(compacted, rev)); c.Version > 0 {
			bytes += int64(len(key) + len(c.Value) + 64)
		}
		for _, v := range versions {
			if compacted < v.rev && v.rev <= rev {
				bytes += int64(len(key) + len(v.cell.Value) + 64)
			}
		}
	}
	return keys, bytes
}

// check compares the reported usage with the ledger, and each put of the tenant with its limits.
func (u *tenant) check(r *replay, asked []compaction) {
	compactions := func(until time.Duration) []int64 { // that may have been applied
		revs := []int64{-1}
		for _, c := range asked {
			if c.at <= until {
				revs = append(revs, c.rev)
			}
		}
		return revs
	}
	for _, s := range u.seen {
		fits := false
		for rev := s.first; rev <= s.last && !fits; rev++ {
			fits = slices.ContainsFunc(compactions(s.at), func(compacted int64) bool {
				keys, bytes := r.recount(string(s.Prefix), rev, compacted)
				return compacted >= s.compacted && keys == s.Keys && (s.Counting || bytes == s.Bytes)
			})
		}
		if !fits {
			u.c.violateAt(s.at, "the quota %v equals no recount from revision %d to %d, compacted at %d or later", s.Quota, s.first, s.last, s.compacted)
		}
	}
	for rev := max(u.since+1, firstRevision); rev <= r.last; rev++ {
		ch := r.l.changes[rev]
		var removed int64 // of tombstones, which need no room
		puts := false
		for _, e := range ch.events {
			if strings.HasPrefix(e.key, tenantPrefix) {
				if puts = puts || !e.tombstone; e.tombstone {
					removed += int64(len(e.key) + 64)
				}
			}
		}
		if !puts {
			continue
		}
		if keys, bytes := r.recount(tenantPrefix, rev, min(slices.Max(compactions(ch.seen)), rev-1)); keys > tenantKeys || bytes-removed > tenantBytes {
			u.c.violateAt(ch.seen, "revision %d takes the tenant to %d keys and at least %d bytes", rev, keys, bytes)
		}
	}
}

// checkRestoredQuotas checks a member of a new cluster, which has no history of the keys in want.
func (c *cluster) checkRestoredQuotas(ctx context.Context, n *server.Node, want map[string]cell) {
	quotas, err := n.ListQuotas(ctx, false)
	for begin := c.now(); (err != nil || slices.ContainsFunc(quotas, (*coorddpb.Quota).GetCounting)) && c.now()-begin < recovery; {
		backOff(context.Background())
		quotas, err = n.ListQuotas(ctx, false)
	}
	for _, q := range quotas {
		var keys, bytes int64
		for key, x := range want {
			if strings.HasPrefix(key, string(q.Prefix)) {
				keys, bytes = keys+1, bytes+int64(len(key)+len(x.Value)+64)
			}
		}
		if q.Keys != keys || q.Bytes != bytes {
			c.violate("the quota %v should have %d keys and %d bytes", q, keys, bytes)
		}
	}
}
