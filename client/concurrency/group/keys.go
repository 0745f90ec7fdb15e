package group

import (
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/protocol/groupkeys"
)

// keys builds the conditions and operations for the keys of a group.
type keys struct{ groupkeys.Prefix }

// holds returns the condition that a claim is unchanged.
func (k keys) holds(count, shard int, token int64) client.Cmp {
	return client.ModRevision(k.Claim(count, shard)).Equal(token)
}

// take returns the operation that claims a shard if it is free.
func (k keys) take(count, shard int, lease client.LeaseID) client.Op {
	key := k.Claim(count, shard)
	return when(client.LeaseOf(key).Equal(0), client.OpPut(key, "", client.WithLease(lease)))
}

// release returns the operation that deletes a claim, and never a later one.
func (k keys) release(count, shard int, token int64) client.Op {
	return when(k.holds(count, shard, token), client.OpDelete(k.Claim(count, shard)))
}

func when(c client.Cmp, op client.Op) client.Op {
	return client.OpTxn([]client.Cmp{c}, []client.Op{op}, nil)
}

// only returns the conditions that there are no claims of other counts.
func (k keys) only(count int) []client.Cmp {
	end := func(prefix string) string { return string(client.PrefixEnd([]byte(prefix))) }
	return []client.Cmp{
		client.LeaseOf(k.Claims(), client.WithRange(k.ClaimsOf(count))).Equal(0),
		client.LeaseOf(end(k.ClaimsOf(count)), client.WithRange(end(k.Claims()))).Equal(0),
	}
}
