package console

import (
	"context"
	"strconv"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/services"
)

// activityMs is the time for which the route activity counts.
const activityMs = 2000

// activity describes the reads and writes of keys at one member.
type activity struct {
	Member string `json:"member"` // id in hex
	Reads  calls  `json:"reads"`
	Writes calls  `json:"writes"` // including all transactions

	// These lists have the busiest names first.
	Prefixes []tally `json:"prefixes"` // reads, writes and deletions per second
	Clients  []tally `json:"clients"`  // calls per second
	Watches  []tally `json:"watches"`  // events per second
	Locks    []tally `json:"locks"`    // requests per second
	Waiters  []tally `json:"waiters"`  // number of waiters of each lock, at all members
}

// tally is a figure for a name.
type tally struct {
	Name  []byte  `json:"name"`
	Value float64 `json:"value"`
}

// tallies returns the counts of a list, multiplied by a factor.
func tallies(list []*coorddpb.Tally, factor float64) []tally {
	all := []tally{}
	for _, t := range list {
		all = append(all, tally{append([]byte{}, t.Name...), float64(t.Count) * factor})
	}
	return all
}

// calls describes the calls of some methods.
type calls struct {
	// Rate is the number of calls per second.
	Rate float64 `json:"rate"`
	// P99Ms is the 99th percentile of the slowest method, or nil if there was no call.
	P99Ms *float64 `json:"p99Ms"`
}

// activity counts the calls at the member that answers. It needs the role root.
func (v *visit) activity(ctx context.Context, _ *query) (any, error) {
	resp, err := services.NewDiagnosticsClient(v.conn).Activity(ctx, &coorddpb.ActivityRequest{DurationMs: activityMs})
	if err != nil {
		return nil, err
	}
	rate := 1000 / float64(max(resp.DurationMs, 1))
	a := activity{
		Member:   strconv.FormatUint(resp.GetHeader().GetMemberId(), 16),
		Prefixes: tallies(resp.Prefixes, rate),
		Clients:  tallies(resp.Clients, rate),
		Watches:  tallies(resp.Watches, rate),
		Locks:    tallies(resp.Locks, rate),
		Waiters:  tallies(resp.Queues, 1),
	}
	for _, m := range resp.Methods {
		c := &a.Writes
		switch m.Method {
		case services.KV_Range_FullMethodName:
			c = &a.Reads
		case services.KV_Put_FullMethodName, services.KV_DeleteRange_FullMethodName, services.KV_Txn_FullMethodName:
		default:
			continue
		}
		c.Rate += float64(m.Calls) * rate
		if ms := float64(m.P99Us) / 1000; c.P99Ms == nil || ms > *c.P99Ms {
			c.P99Ms = &ms
		}
	}
	return a, nil
}
