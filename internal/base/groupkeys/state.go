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
	Counts    map[int]bool // of all keys below Prefix.Claims; only for package group
}

// Instance is a parsed entry. The type of the record may differ between versions of a program.
type Instance struct {
	*kvpb.KeyValue
	Count   int // of all shards; 0 for an instance without shards
	Record  json.RawMessage
	Invalid error // why the value is no entry
}

// Owner is an instance with the count of its claims.
type Owner struct {
	Lease int64
	Count int
}

// Tokens are the tokens of claims by their shards.
type Tokens map[int]int64

// Read returns the state that the pairs below the prefix describe.
func (p Prefix) Read(pairs []*kvpb.KeyValue) *State {
	s := &State{Claims: map[Owner]Tokens{}, Counts: map[int]bool{}}
	for _, kv := range pairs {
		switch key := string(kv.Key); {
		case kv.Lease == 0:
		case strings.HasPrefix(key, p.Claims()):
			count, shard := p.parseClaim(key)
			if s.Counts[count] = true; shard < 0 {
				continue
			}
			o := Owner{kv.Lease, count}
			if s.Claims[o] == nil {
				s.Claims[o] = Tokens{}
			}
			s.Claims[o][shard] = kv.ModRevision
		case key == p.Entry(kv.Lease):
			s.Instances = append(s.Instances, parseInstance(kv))
		}
	}
	slices.SortStableFunc(s.Instances, func(a, b Instance) int { return cmp.Compare(a.CreateRevision, b.CreateRevision) })
	return s
}

func parseInstance(kv *kvpb.KeyValue) Instance {
	var e Entry[json.RawMessage]
	if err := json.Unmarshal(kv.Value, &e); err != nil || e.Record == nil || e.Shards < 0 || e.Shards > MaxShards {
		return Instance{KeyValue: kv, Invalid: cmp.Or(err, errors.New("the record is missing, or the shards are out of range"))}
	}
	return Instance{KeyValue: kv, Count: e.Shards, Record: e.Record}
}

// Shards returns the shards that an instance owns, in ascending order.
func (s *State) Shards(in Instance) []int {
	return slices.Sorted(maps.Keys(s.Claims[Owner{in.Lease, in.Count}]))
}

// Count returns the number of shards that applies, and the number of instances that serve it.
func (s *State) Count() (count, instances int) {
	votes := map[int]int{}
	for _, in := range s.Instances {
		votes[in.Count]++
	}
	for _, in := range s.Instances {
		if n := votes[in.Count]; in.Count > 0 && (n > instances || n == instances && s.Counts[in.Count]) {
			count, instances = in.Count, n
		}
	}
	return count, instances
}

// Unowned returns the shards of the count that applies that have no claim, in ascending order. A
// shard that moves is among them for a moment.
func (s *State) Unowned() (shards []int) {
	count, _ := s.Count()
	taken := make([]bool, count)
	for o, owned := range s.Claims {
		for shard := range owned {
			if o.Count == count {
				taken[shard] = true
			}
		}
	}
	for shard := range count {
		if !taken[shard] {
			shards = append(shards, shard)
		}
	}
	return shards
}
