package group

import (
	"cmp"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/coordd/coordd/api/kvpb"
)

// view is the state of a group at one revision. Instances with the same view make plans that fit
// together.
type view struct {
	peers  []peer // the oldest first
	claims map[owner]tokens
	counts map[int]bool // of all keys below keys.claims, as keys.only sees them
}

// peer is the entry of an instance. Plans do not depend on the record, whose type may differ
// between versions of a program.
type peer struct {
	*kvpb.KeyValue
	count   int   // 0 for an instance without shards
	invalid error // why the value is no entry
}

// owner is an instance with the count of its claims.
type owner struct {
	lease int64
	count int
}

// tokens are the tokens of claims by their shards.
type tokens map[int]int64

// view returns the state that the pairs of the group describe.
func (k keys) view(pairs []*kvpb.KeyValue) view {
	v, claims := view{claims: map[owner]tokens{}, counts: map[int]bool{}}, k.claims()
	for _, kv := range pairs {
		switch name, isClaim := strings.CutPrefix(string(kv.Key), claims); {
		case kv.Lease == 0:
		case isClaim:
			v.addClaim(name, kv)
		case name == k.entry(kv.Lease):
			v.peers = append(v.peers, parsePeer(kv))
		}
	}
	slices.SortStableFunc(v.peers, func(a, b peer) int { return cmp.Compare(a.CreateRevision, b.CreateRevision) })
	return v
}

func (v view) addClaim(name string, kv *kvpb.KeyValue) {
	count, shard := parseClaim(name)
	if v.counts[count] = true; shard < 0 || shard >= count {
		return
	}
	o := owner{kv.Lease, count}
	if v.claims[o] == nil {
		v.claims[o] = tokens{}
	}
	v.claims[o][shard] = kv.ModRevision
}

func parsePeer(kv *kvpb.KeyValue) peer {
	var e entry[json.RawMessage]
	if err := json.Unmarshal(kv.Value, &e); err != nil || e.Record == nil {
		return peer{KeyValue: kv, invalid: cmp.Or(err, errors.New("the record is missing"))}
	}
	return peer{KeyValue: kv, count: e.Shards}
}

// entryOf returns the entry of an instance, or "" if it has none.
func (v view) entryOf(lease int64) string {
	for _, p := range v.peers {
		if p.Lease == lease {
			return string(p.Value)
		}
	}
	return ""
}

// count returns the number of shards that applies, and the number of instances that serve it.
func (v view) count() (count, instances int) {
	votes := map[int]int{}
	for _, p := range v.peers {
		votes[p.count]++
	}
	for _, p := range v.peers {
		if n := votes[p.count]; p.count > 0 && (n > instances || n == instances && v.counts[p.count]) {
			count, instances = p.count, n
		}
	}
	return count, instances
}

// plan returns the number of shards that an instance should own, and the free ones that it should
// claim. The oldest instances get the remainder of the division. So no share grows when an instance
// joins, and none shrinks when one leaves.
func (v view) plan(self owner) (share int, take []int) {
	count, instances := v.count()
	if count == 0 || count != self.count {
		return 0, nil
	}
	free, rank := v.free(count), 0
	for _, p := range v.peers {
		if p.count != count {
			continue
		}
		if share = count / instances; rank < count%instances {
			share++
		}
		n := min(len(free), max(0, share-len(v.claims[owner{p.Lease, count}])))
		if p.Lease == self.lease {
			return share, free[:n]
		}
		free, rank = free[n:], rank+1
	}
	return 0, nil
}

// free returns the shards that can be claimed, in ascending order.
func (v view) free(count int) (shards []int) {
	for other := range v.counts {
		if other != count {
			return nil
		}
	}
	taken := make([]bool, count)
	for _, owned := range v.claims {
		for shard := range owned {
			taken[shard] = true
		}
	}
	for shard := range count {
		if !taken[shard] {
			shards = append(shards, shard)
		}
	}
	return shards
}
