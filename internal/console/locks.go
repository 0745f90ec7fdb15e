package console

import (
	"bytes"
	"context"
	"slices"
	"strconv"
	"sync"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/api/services"
)

const (
	locksPerPage  = 25
	ownersPerLock = 10  // maximum number of holders, and of waiters
	valueBytes    = 200 // maximum part of a proclaimed value
	leaseBatch    = 128 // number of leases between two looks at the time
	maxLockNames  = 512 // in a page; the cursor of a lease cannot lead to more
	fewKeys       = 50_000
)

// lockName returns the name of the lock if key is an owner key of the lease: the name, a slash, and the id
// in hex.
func lockName(key []byte, lease int64) ([]byte, bool) {
	name, ok := bytes.CutSuffix(key, strconv.AppendInt([]byte("/"), lease, 16))
	return name, ok && lease != 0 && len(name) > 0
}

// locks returns the names of the locks and elections that begin with q.Key. A cluster has no list of them, so
// locks looks for owner keys. Several pages can contain the same name.
func (v *visit) locks(ctx context.Context, q *query) (any, error) {
	r, err := v.readable(ctx, prefixSpan(q.Key))
	if err != nil {
		return nil, err
	}
	p := page[[]byte]{Partial: r.partial}
	var size weight
	add := func(key []byte, lease int64) {
		name, ok := lockName(key, lease)
		switch {
		case !ok || !bytes.HasPrefix(name, q.Key) || slices.ContainsFunc(p.Items, func(n []byte) bool { return bytes.Equal(n, name) }):
		case len(p.Items) == maxLockNames || size.full():
			p.Cut = true
		default:
			p.Items = append(p.Items, bytes.Clone(name))
			size.add(name)
		}
	}
	from, scanning := keyOf(q.Cursor)
	if scanning || !r.all || len(q.Cursor) == 0 && r.keys <= fewKeys {
		next, err := v.scan(ctx, r.from(from), func(kv *kvpb.KeyValue) bool {
			add(kv.Key, kv.Lease)
			return len(p.Items) < locksPerPage && !size.full()
		})
		p.Next = keyCursor(next)
		return p, err
	}
	ids, _, err := v.leaseIDs(ctx, q.Cursor)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex // guards p
	for batch := range slices.Chunk(ids, leaseBatch) {
		err = v.eachLease(ctx, batch, true, func(_ int, l *rpcpb.LeaseTimeToLiveResponse) {
			mu.Lock()
			defer mu.Unlock()
			for _, key := range l.Keys {
				add(key, l.ID)
			}
		})
		if ids = ids[len(batch):]; err != nil || v.late() || len(p.Items) >= locksPerPage || size.full() {
			break
		}
	}
	p.Next = leaseCursor(ids)
	return p, err
}

// queue describes a lock or an election.
type queue struct {
	Name     []byte  `json:"name"`
	Election bool    `json:"election"`        // whether the first holder has proclaimed a value
	Limit    int64   `json:"limit,omitempty"` // maximum number of holders of a semaphore
	Holders  []owner `json:"holders,omitempty"`
	Waiters  []owner `json:"waiters,omitempty"`
	Holding  int     `json:"holding"` // number of all holders
	Waiting  int64   `json:"waiting"` // number of all waiters
	Error    string  `json:"error,omitempty"`
}

// owner is a holder or a waiter. It lacks the key, which can be long.
type owner struct {
	Lease     int64  `json:"lease,string"`
	Token     int64  `json:"token,string"`
	LeftMs    int64  `json:"leftMs"` // -1 if the leader has not answered
	GrantedMs int64  `json:"grantedMs"`
	Shared    bool   `json:"shared,omitempty"`
	Value     []byte `json:"value,omitempty"` // of a candidate
}

// queues returns the queues with the names q.Names, in that order.
func (v *visit) queues(ctx context.Context, q *query) (any, error) {
	if len(q.Names) > locksPerPage {
		return nil, status.Errorf(codes.InvalidArgument, "ask for at most %d queues", locksPerPage)
	}
	p := page[queue]{Items: make([]queue, len(q.Names))}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	for i, name := range q.Names {
		g.Go(func() (err error) {
			p.Items[i], err = v.queue(ctx, name)
			if code := status.Code(err); denied(err) || code == codes.ResourceExhausted { // only of this queue
				p.Items[i], err = queue{Name: name, Error: status.Convert(err).Message()}, nil
			}
			return err
		})
	}
	err := g.Wait()
	return p, err
}

// queue returns the queue with a name.
func (v *visit) queue(ctx context.Context, name []byte) (queue, error) {
	resp, err := services.NewLocksClient(v.conn).List(ctx, &coorddpb.ListLocksRequest{Name: name, Limit: ownersPerLock})
	if err != nil {
		return queue{}, err
	}
	q := queue{Name: name, Holding: len(resp.Holders), Waiting: resp.Waiting}
	holders := min(len(resp.Holders), ownersPerLock)
	var owners []owner
	for i, e := range slices.Concat(resp.Holders[:holders], resp.Waiters) {
		o := owner{Lease: e.Lease, Token: e.FencingToken, LeftMs: e.RemainingTtlMs, GrantedMs: e.GrantedTtlMs, Shared: e.Shared}
		if i == 0 || q.Election {
			read, err := v.kv.Range(ctx, &rpcpb.RangeRequest{Key: e.Key, Serializable: true})
			if err != nil {
				return q, err
			}
			var value []byte
			if len(read.Kvs) > 0 {
				value = read.Kvs[0].Value
			}
			if mode, ok := bytes.CutPrefix(value, []byte(lockpb.ModeMark)); ok {
				q.Limit = limitOf(mode)
			} else if len(value) > 0 {
				q.Election, o.Value = true, bytes.Clone(value[:min(len(value), valueBytes)])
			}
		}
		owners = append(owners, o)
	}
	q.Holders, q.Waiters = owners[:holders], owners[holders:]
	return q, nil
}

// limitOf returns the limit in the mode of an owner key, or 0 if the key does not belong to a semaphore.
func limitOf(mode []byte) int64 {
	for word := range bytes.FieldsSeq(mode) {
		if text, ok := bytes.CutPrefix(word, []byte(lockpb.WordLimit+"=")); ok {
			if limit, err := strconv.ParseInt(string(text), 10, 64); err == nil && limit > 1 {
				return limit
			}
		}
	}
	return 0
}
