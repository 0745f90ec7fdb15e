package locklist

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/doctor"
	"github.com/coordd/coordd/protocol/groupkeys"
)

const (
	// A shard without an owner is moving, unless it also had none at each step of the last moveTime.
	moveTime = 30 * time.Second
	moveStep = 10 * time.Second

	recordBytes = 1024 // kept of a record
	namedRanges = 20
)

// Group describes a group of instances.
type Group struct {
	Name      []byte         `json:"name"`
	Shards    int            `json:"total_shards"`      // the number that applies
	Unowned   Shards         `json:"unowned,omitempty"` // including those that move
	Instances []Instance     `json:"instances"`         // the oldest first
	Problem   doctor.Problem `json:"problem,omitzero"`
}

// Instance describes an instance of a group.
type Instance struct {
	Lease  int64  `json:"lease,string"`
	Record string `json:"record"` // JSON, unless it is cut and ends with "…"
	Shards Shards `json:"shards,omitempty"`
	Note   string `json:"note,omitempty"` // what is unusual about it
}

// Shards are numbers of shards in ascending order.
type Shards []int

// String returns the first ranges, as in "0-3,7".
func (s Shards) String() string {
	var parts []string
	for len(s) > 0 && len(parts) < namedRanges {
		n, part := 1, fmt.Sprint(s[0])
		for n < len(s) && s[n] == s[0]+n {
			n++
		}
		if n > 1 {
			part += fmt.Sprint("-", s[n-1])
		}
		s, parts = s[n:], append(parts, part)
	}
	if len(s) > 0 {
		parts = append(parts, "…")
	}
	return strings.Join(parts, ",")
}

// size returns about the memory of the lists of a group.
func (g *Group) size() int {
	n := 8 * len(g.Unowned)
	for _, in := range g.Instances {
		n += itemBytes + len(in.Record) + 8*len(in.Shards)
	}
	return n
}

// examineGroup returns a group as it is at a revision.
func (s *ServiceSearch) examineGroup(ctx context.Context, name string, revision int64) examined {
	state, size, err := s.readGroup(ctx, name, revision)
	if err != nil {
		return examined{err: err, read: size}
	}
	g := Group{Name: []byte(name), Unowned: state.Unowned(), Instances: []Instance{}}
	g.Shards, _ = state.Count()
	for _, in := range state.Instances {
		item := Instance{Lease: in.Lease, Record: string(in.Record), Shards: state.Shards(in)}
		if len(item.Record) > recordBytes {
			item.Record = strings.ToValidUTF8(item.Record[:recordBytes], "") + "…"
		}
		switch {
		case in.Invalid != nil:
			item.Note = "its entry is invalid"
		case in.Waits > 0:
			item.Note = "is joining"
		case in.Failing:
			item.Note = "a shard keeps failing"
		case in.Yields != nil:
			item.Note = "has given up failing shards"
		case in.Count > 0 && in.Count != g.Shards:
			item.Note = fmt.Sprintf("waits until most instances have %d shards", in.Count)
		}
		g.Instances = append(g.Instances, item)
	}
	stuck, crashing, err := s.lookBack(ctx, name, state)
	switch {
	case len(stuck) > 0:
		g.Problem = doctor.Problem{
			Check: doctor.ShardsUnowned,
			Text: fmt.Sprintf(
				"For at least %s, nobody has owned %d of %d shards (%v).", doctor.Span(moveTime), len(stuck), g.Shards, stuck),
		}
	case crashing:
		g.Problem = doctor.Problem{
			Check: doctor.ShardsFail,
			Text:  "Instances keep starting beside others that have crashed.",
		}
	case slices.ContainsFunc(state.Instances, func(in groupkeys.Instance) bool { return in.Failing || in.Yields != nil }):
		g.Problem = doctor.Problem{Check: doctor.ShardsFail, Text: "Shards keep failing on at least one instance."}
	}
	return examined{group: &g, err: err, read: size}
}

// readGroup returns the state of a group at a revision, and the size of its pairs.
func (s *ServiceSearch) readGroup(ctx context.Context, name string, revision int64) (_ *groupkeys.State, size int, _ error) {
	var pairs []*kvpb.KeyValue
	prefix := groupkeys.Of(name)
	err := s.each(ctx, string(prefix), prefixEnd(string(prefix)), func(page *rpcpb.RangeResponse) error {
		for _, kv := range page.Kvs {
			if kv.Lease == 0 {
				continue
			}
			if pairs, size = append(pairs, kv), size+itemBytes+kv.SizeVT(); size > MaxServiceBytes && !s.Until.IsZero() {
				return errs.ErrResponseTooLarge
			}
		}
		return nil
	}, client.WithRev(revision))
	return prefix.Read(pairs), size, err
}

// lookBack returns the shards without an owner that are not moving. A released claim leaves no key, so it reads the
// history.
//
// It also reports whether instances keep crashing. Only beside a dead instance does a new one wait for more than a
// moment. So that is the case if one waits now, and another one has waited more than a step ago.
func (s *ServiceSearch) lookBack(ctx context.Context, name string, now *groupkeys.State) (stuck Shards, crashing bool, _ error) {
	stuck = now.Unowned()
	waiting := map[int64]bool{}
	for _, in := range now.Instances {
		if in.Waits > 0 {
			waiting[in.Lease] = true
		}
	}
	for ago := moveStep; ago <= moveTime && len(stuck)+len(waiting) > 0; ago += moveStep {
		limited, cancel := context.WithTimeout(ctx, s.Timeout)
		revision, err := s.Client.RevisionAt(limited, s.Now.Add(-ago))
		cancel()
		if err != nil {
			return nil, false, err
		}
		then, _, err := s.readGroup(ctx, name, revision)
		if err != nil {
			return nil, false, err
		}
		unowned := then.Unowned()
		stuck = slices.DeleteFunc(stuck, func(shard int) bool {
			_, found := slices.BinarySearch(unowned, shard)
			return !found
		})
		another := func(in groupkeys.Instance) bool { return in.Waits > 0 && !waiting[in.Lease] }
		crashing = crashing || len(waiting) > 0 && ago > moveStep && slices.ContainsFunc(then.Instances, another)
	}
	return stuck, crashing, nil
}
