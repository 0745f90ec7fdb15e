package groupkeys

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/coordd/coordd/api/kvpb"
)

// State is a group at one revision.
type State struct {
	Instances []Instance // the oldest first
	Claims    map[Owner]Tokens

	prefix Prefix
	// leases has the lease of each key below Prefix.Claims that has one.
	leases map[string]int64
	// junk marks the keys in leases that name no shard.
	junk   map[string]bool
	counts map[int]*tally // these keys by their counts
}

// tally describes the keys of one count.
type tally struct {
	keys  int
	taken []bool // by shard
}

// Instance is a parsed entry. The type of the record may differ between versions of a program.
type Instance struct {
	*kvpb.KeyValue
	Status
	// Count is the number of all shards, or 0 for an instance without shards.
	Count   int
	Record  json.RawMessage
	Invalid error // why the value is no entry
}

// Serves returns the count for which the instance votes and gets a share, or 0.
func (in Instance) Serves() int { return in.Count - in.Waits }

// Owner is an instance with the count of its claims.
type Owner struct {
	Lease int64
	Count int
}

// Tokens are the tokens of claims by their shards.
type Tokens map[int]int64

// Read returns the state that the pairs below the prefix describe.
func (p Prefix) Read(pairs []*kvpb.KeyValue) *State {
	s := &State{
		Claims: map[Owner]Tokens{},
		prefix: p,
		leases: map[string]int64{},
		junk:   map[string]bool{},
		counts: map[int]*tally{},
	}
	for _, kv := range pairs {
		s.Apply(kv)
	}
	return s
}

// Apply records the new pair of a key. The pair of a deleted key has no lease. Apply returns the shard that the key
// claims, or a negative number. Its time does not depend on the number of shards.
func (s *State) Apply(kv *kvpb.KeyValue) (shard int) {
	key := string(kv.Key)
	if strings.HasPrefix(key, s.prefix.Claims()) {
		count, shard := s.prefix.parseClaim(key)
		if lease := s.leases[key]; lease != 0 {
			s.removeClaim(key, Owner{lease, count}, shard)
		}
		if kv.Lease != 0 {
			s.addClaim(key, Owner{kv.Lease, count}, shard, kv.ModRevision)
		}
		return shard
	}
	if kv.Version != 1 {
		s.Instances = slices.DeleteFunc(s.Instances, func(in Instance) bool { return string(in.Key) == key })
	}
	if kv.Lease != 0 && key == s.prefix.Entry(kv.Lease) {
		i, _ := slices.BinarySearchFunc(s.Instances, kv, func(in Instance, kv *kvpb.KeyValue) int {
			return cmp.Or(cmp.Compare(in.CreateRevision, kv.CreateRevision), slices.Compare(in.Key, kv.Key))
		})
		s.Instances = slices.Insert(s.Instances, i, parseInstance(kv))
	}
	return -1
}

func (s *State) addClaim(key string, o Owner, shard int, token int64) {
	if s.counts[o.Count] == nil {
		s.counts[o.Count] = &tally{taken: make([]bool, max(0, o.Count))}
	}
	s.counts[o.Count].keys++
	if s.leases[key] = o.Lease; shard < 0 {
		s.junk[key] = true
		return
	}
	if s.Claims[o] == nil {
		s.Claims[o] = Tokens{}
	}
	s.Claims[o][shard] = token
	s.counts[o.Count].taken[shard] = true
}

func (s *State) removeClaim(key string, o Owner, shard int) {
	delete(s.leases, key)
	delete(s.junk, key)
	if delete(s.Claims[o], shard); len(s.Claims[o]) == 0 {
		delete(s.Claims, o)
	}
	t := s.counts[o.Count]
	if t.keys--; t.keys == 0 {
		delete(s.counts, o.Count)
	} else if shard >= 0 {
		t.taken[shard] = false
	}
}

func parseInstance(kv *kvpb.KeyValue) Instance {
	var e Entry[json.RawMessage]
	err := json.Unmarshal(kv.Value, &e)
	count := max(e.Shards, e.Waits)
	if err != nil || e.Record == nil {
		return Instance{KeyValue: kv, Invalid: cmp.Or(err, errors.New("the record is missing"))}
	} else if min(e.Shards, e.Waits) != 0 || count > MaxShards {
		return Instance{KeyValue: kv, Invalid: errors.New("the number of shards is not valid")}
	}
	return Instance{
		KeyValue: kv,
		Status:   e.Status,
		Count:    count,
		Record:   e.Record,
	}
}

// Shards returns the shards that an instance owns, in ascending order.
func (s *State) Shards(in Instance) []int {
	return slices.Sorted(maps.Keys(s.Claims[Owner{in.Lease, in.Count}]))
}

// Count returns the number of shards that applies, and the number of instances that serve it.
func (s *State) Count() (count, instances int) {
	votes := map[int]int{}
	for _, in := range s.Instances {
		votes[in.Serves()]++
	}
	for _, in := range s.Instances {
		if n := votes[in.Count]; in.Serves() > 0 && (n > instances || n == instances && s.counts[in.Count] != nil) {
			count, instances = in.Count, n
		}
	}
	return count, instances
}

// Unowned returns the shards of the count that applies that have no claim, in ascending order. A
// shard that moves is among them for a moment.
func (s *State) Unowned() (shards []int) {
	count, _ := s.Count()
	t := s.counts[count]
	for shard := range count {
		if t == nil || !t.taken[shard] {
			shards = append(shards, shard)
		}
	}
	return shards
}

// Only reports whether there are no claims of other counts, so that shards of this count can be claimed.
func (s *State) Only(count int) bool {
	return len(s.counts) == 0 || len(s.counts) == 1 && s.counts[count] != nil
}

// Blocker returns a key that keeps shards from being claimed and is no claim of a listed instance, or "". Of several,
// it returns one with the highest lease. An instance that is stopping has such keys until its functions have returned.
func (s *State) Blocker() (key string, lease int64) {
	applies, _ := s.Count()
	for k := range s.junk {
		if count, _ := s.prefix.parseClaim(k); count != applies && (key == "" || s.leases[k] > lease) {
			key, lease = k, s.leases[k]
		}
	}
	unlisted := maps.Clone(s.Claims)
	for _, in := range s.Instances {
		delete(unlisted, Owner{in.Lease, in.Count})
	}
	for o, owned := range unlisted {
		for shard := range owned {
			if key != "" && o.Lease <= lease {
				break
			}
			key, lease = s.prefix.Claim(o.Count, shard), o.Lease
		}
	}
	return key, lease
}
