package console

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/admin/browse"
	"github.com/coordd/coordd/admin/locklist"
	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/services"
	"github.com/coordd/coordd/protocol"
)

const (
	locksPerPage  = 25
	ownersPerLock = 10  // maximum number of holders, and of waiters
	shownKeyBytes = 512 // of data in a queue; the page shows fewer
)

// lockName is like [protocol.LockName], but does not accept an empty name.
func lockName(key []byte, lease int64) ([]byte, bool) {
	name, ok := protocol.LockName(key, lease)
	return name, ok && len(name) > 0
}

// listLocks is the [locklist.Source] of a visit.
func (v *visit) listLocks(ctx context.Context, r *coorddpb.ListLocksRequest) (*coorddpb.ListLocksResponse, error) {
	return services.NewLocksClient(v.conn).List(ctx, r)
}

// locks returns the names of the locks and elections whose keys begin with q.Key.
func (v *visit) locks(ctx context.Context, q *query) (any, error) {
	r, err := v.readable(ctx, browse.PrefixSpan(q.Key))
	if err != nil {
		return nil, err
	}
	from, _ := keyOf(q.Cursor)
	if r.partial {
		return v.locksOfKeys(ctx, r, from)
	}
	names, more, err := locklist.Find(ctx, v.listLocks, q.Key, from, locksPerPage)
	if errors.Is(err, locklist.ErrUnsupported) {
		return v.locksOfKeys(ctx, r, from)
	}
	var p page[[]byte]
	var size weight
	for ; len(names) > 0 && !size.full(); names = names[1:] {
		p.Items = append(p.Items, names[0])
		size.add(names[0])
	}
	if len(names) > 0 || more > 0 {
		p.Next = keyCursor(shortCursor(locklist.After(p.Items[len(p.Items)-1])))
	}
	return p, err
}

// locksOfKeys looks for owner keys among the readable keys. It serves users who may read only a part of a
// prefix, and etcd. Several pages can contain the same name.
func (v *visit) locksOfKeys(ctx context.Context, r readable, from []byte) (any, error) {
	p := page[[]byte]{Partial: r.partial}
	var size weight
	next, err := v.scan(ctx, r.From(from), func(kv *kvpb.KeyValue) bool {
		if name, ok := lockName(kv.Key, kv.Lease); ok && !slices.ContainsFunc(p.Items, func(n []byte) bool { return bytes.Equal(n, name) }) {
			p.Items = append(p.Items, bytes.Clone(name))
			size.add(name)
		}
		return len(p.Items) < locksPerPage && !size.full()
	})
	p.Next = keyCursor(next)
	return p, err
}

// queue describes a lock or an election.
type queue struct {
	Name     []byte  `json:"name"`
	Election bool    `json:"election"`        // whether the first holder has proclaimed a value
	Limit    int64   `json:"limit,omitempty"` // maximum number of holders of a semaphore
	Holders  []owner `json:"holders,omitempty"`
	Waiters  []owner `json:"waiters,omitempty"`
	Holding  int64   `json:"holding"` // number of all holders
	Waiting  int64   `json:"waiting"` // number of all waiters
	Error    string  `json:"error,omitempty"`
}

// owner is a holder, a waiter, or data that blocks the lock.
type owner struct {
	// Name is the name of the lease.
	Name      string `json:"name,omitempty"`
	Lease     int64  `json:"lease,string"`
	Token     int64  `json:"token,string"`
	LeftMs    int64  `json:"leftMs"` // -1 if the leader has not answered
	GrantedMs int64  `json:"grantedMs"`
	Shared    bool   `json:"shared,omitempty"`
	Guard     bool   `json:"guard,omitempty"` // whether it is the lock delay after a loss
	// Value is the value of a candidate in an election.
	Value []byte  `json:"value,omitempty"`
	Since *moment `json:"since,omitempty"` // when a holder got the lock
	Data  []byte  `json:"data,omitempty"`  // the beginning of the key, if it is data
}

// queues returns the queues with the names q.Names, in that order.
func (v *visit) queues(ctx context.Context, q *query) (any, error) {
	if len(q.Names) > locksPerPage {
		return nil, status.Errorf(codes.InvalidArgument, "ask for at most %d queues", locksPerPage)
	}
	locks, err := locklist.Read(ctx, v.listLocks, q.Names, locklist.Options{Entries: ownersPerLock, Since: true})
	var p page[queue]
	for _, l := range locks {
		item := queue{
			Name:     l.Name,
			Election: l.Kind == locklist.Election,
			Limit:    l.Limit,
			Holders:  owners(l.Holders),
			Waiters:  owners(l.Waiters),
			Holding:  l.Holding,
			Waiting:  l.Waiting,
		}
		if l.Err != nil {
			item.Error = status.Convert(l.Err).Message()
		}
		p.Items = append(p.Items, item)
	}
	return p, err
}

// owners returns the entries of a queue in the form for the page.
func owners(entries []*coorddpb.LockEntry) (all []owner) {
	for _, e := range entries {
		var since *moment
		if t := e.HeldSince; t.GetUnixMs() != 0 {
			since = &moment{t.UnixMs, t.Before}
		}
		var data []byte
		if locklist.RoleOf(e, locklist.Holder) == locklist.Data {
			data = e.Key[:min(len(e.Key), shownKeyBytes)]
		}
		all = append(all, owner{
			Name:      e.Name,
			Lease:     e.Lease,
			Token:     e.FencingToken,
			LeftMs:    e.RemainingTtlMs,
			GrantedMs: e.GrantedTtlMs,
			Shared:    e.Shared,
			Guard:     e.Guard,
			Value:     e.Value,
			Since:     since,
			Data:      data,
		})
	}
	return all
}
