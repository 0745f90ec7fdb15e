package console

import (
	"bytes"
	"context"
	"encoding/binary"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/rpcpb"
)

const (
	leasesPerPage = 50
	keysPerLease  = 3
)

// Leases are found in the list of all leases, or by a scan of the keys. The first byte of a cursor is one of
// these letters. The id of the next lease or the next key follows.
const (
	byLease = 'l'
	byKey   = 'k'
)

// leaseCursor returns the cursor for the first of some leases, or nil if there is none.
func leaseCursor(ids []int64) []byte {
	if len(ids) == 0 {
		return nil
	}
	return binary.BigEndian.AppendUint64([]byte{byLease}, uint64(ids[0]))
}

// keyCursor returns the cursor for a key, or nil for nil.
func keyCursor(key []byte) []byte {
	if key == nil {
		return nil
	}
	return append([]byte{byKey}, key...)
}

// keyOf returns the key in a cursor, and whether the cursor is that of a scan.
func keyOf(cursor []byte) ([]byte, bool) {
	if key, ok := bytes.CutPrefix(cursor, []byte{byKey}); ok {
		return key, true
	}
	return nil, false
}

// leaseIDs returns the ids of the leases from a cursor on, in order, and the number of all leases. Only a
// user who may read the keys of all leases may list them.
func (v *visit) leaseIDs(ctx context.Context, cursor []byte) (ids []int64, total int, err error) {
	resp, err := v.lease.LeaseLeases(ctx, &rpcpb.LeaseLeasesRequest{})
	for _, l := range resp.GetLeases() {
		if len(cursor) != 9 || l.ID >= int64(binary.BigEndian.Uint64(cursor[1:])) {
			ids = append(ids, l.ID)
		}
	}
	slices.Sort(ids)
	return ids, len(resp.GetLeases()), err
}

// eachLease calls each with the index and the state of the leases that still exist, from several goroutines.
// The state has no keys if the user may not read all of them.
func (v *visit) eachLease(ctx context.Context, ids []int64, each func(int, *rpcpb.LeaseTimeToLiveResponse)) error {
	g, ctx := errgroup.WithContext(ctx)
	for worker := range min(parallel, len(ids)) {
		g.Go(func() error {
			for i := worker; i < len(ids); i += parallel {
				resp, err := v.lease.LeaseTimeToLive(ctx, &rpcpb.LeaseTimeToLiveRequest{ID: ids[i], Keys: true})
				if denied(err) {
					resp, err = v.lease.LeaseTimeToLive(ctx, &rpcpb.LeaseTimeToLiveRequest{ID: ids[i]})
				}
				if err != nil {
					return err
				}
				if resp.GrantedTTL > 0 {
					each(i, resp)
				}
			}
			return nil
		})
	}
	return g.Wait()
}

// lease describes a lease. Times are in seconds.
type lease struct {
	ID      int64    `json:"id,string"`
	Left    int64    `json:"left"`
	Granted int64    `json:"granted"`
	Keys    [][]byte `json:"keys,omitempty"` // the first ones
	Count   int      `json:"count"`          // of all keys
}

// leases returns a page of all leases. A user who may not list them gets the leases of the readable keys.
// Then several pages can contain the same lease.
func (v *visit) leases(ctx context.Context, q *query) (any, error) {
	var p page[*lease]
	ids, total, err := v.leaseIDs(ctx, q.Cursor)
	from, scanning := keyOf(q.Cursor)
	seen := map[int64][]byte{} // one readable key of each lease
	switch {
	case scanning || denied(err):
		r, err := v.readable(ctx, span{})
		if err != nil {
			return nil, err
		}
		ids = nil
		next, err := v.scan(ctx, r.from(from), func(kv *kvpb.KeyValue) bool {
			if kv.Lease != 0 && seen[kv.Lease] == nil {
				ids, seen[kv.Lease] = append(ids, kv.Lease), kv.Key
			}
			return len(ids) < leasesPerPage
		})
		if err != nil {
			return nil, err
		}
		p.Next, p.Partial = keyCursor(next), true
	case err != nil:
		return nil, err
	default:
		n := min(len(ids), leasesPerPage)
		ids, p.Next, p.Total = ids[:n], leaseCursor(ids[n:]), int64(total)
	}
	p.Items = make([]*lease, len(ids))
	err = v.eachLease(ctx, ids, func(i int, l *rpcpb.LeaseTimeToLiveResponse) {
		if key := seen[l.ID]; len(l.Keys) == 0 && key != nil {
			l.Keys = [][]byte{key}
		}
		slices.SortFunc(l.Keys, bytes.Compare)
		p.Items[i] = &lease{l.ID, l.TTL, l.GrantedTTL, slices.Clone(l.Keys[:min(len(l.Keys), keysPerLease)]), len(l.Keys)}
	})
	p.Items = slices.DeleteFunc(p.Items, func(l *lease) bool { return l == nil })
	return p, err
}
