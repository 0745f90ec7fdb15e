package group

import (
	"slices"

	"github.com/coordd/coordd/protocol/groupkeys"
)

// plan is what an instance should own. Instances with the same view make plans that fit together.
type plan struct {
	share int
	even  int // the share if no instance yields
	free  int // the number of all shards without an owner
	// take lists the shards without an owner that this instance should claim.
	take     []int
	mayYield bool // an instance without failures would take failing shards
}

// plan returns the plan of the instance with a lease.
func (v *view) plan(lease int64) (p plan) {
	count, _ := v.Count()
	peers := slices.DeleteFunc(slices.Clone(v.Instances), func(in groupkeys.Instance) bool { return in.Serves() != count })
	self := slices.IndexFunc(peers, func(in groupkeys.Instance) bool { return in.Lease == lease })
	if count == 0 || self < 0 {
		return p
	}
	shares, mayYield := divide(count, peers)
	p = plan{
		share:    shares[self],
		even:     part(count, len(peers), self),
		free:     count,
		mayYield: mayYield,
	}
	for _, owned := range v.Claims {
		p.free -= len(owned)
	}
	from, to := 0, 0 // the older instances claim the lower shards
	for i, in := range peers[:self+1] {
		lacks := shares[i] - len(v.Claims[groupkeys.Owner{Lease: in.Lease, Count: count}])
		from, to = to, min(p.free, to+max(0, lacks))
	}
	if from < to && v.Only(count) {
		p.take = v.Unowned()[from:to]
	}
	return p
}

// divide returns the shares of the instances, whose sum is count.
func divide(count int, peers []groupkeys.Instance) (shares []int, mayYield bool) {
	var takers []int
	for i, in := range peers {
		if shares = append(shares, part(count, len(peers), i)); in.Yields == nil {
			takers, mayYield = append(takers, i), mayYield || !in.Failing
		}
	}
	if len(takers) == 0 {
		return shares, false
	}
	for i, in := range peers {
		if in.Yields != nil {
			shares[i] -= min(shares[i], max(0, *in.Yields))
			count -= shares[i]
		}
	}
	for rank, i := range takers {
		shares[i] = part(count, len(takers), rank)
	}
	return shares, mayYield
}

// part returns one of n even parts of count. The oldest instances get the remainder. So no share grows when an
// instance joins, and none shrinks when one leaves.
func part(count, n, rank int) int { return (count + n - 1 - rank) / n }
