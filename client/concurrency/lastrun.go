package concurrency

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/coordd/coordd/api/errs"
	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/internal/attempt"
	"github.com/coordd/coordd/protocol/period"
)

// lastRun reads and writes the record of a job for the holder of its lock.
type lastRun struct {
	period.Record
	owner *ownerKey
	// name is the name of the lock.
	name    string
	mod     int64     // mod revision of the record; 0 if there is none
	resting bool      // whether the rest key existed
	now     time.Time // when the record was read
}

// readLastRun returns the record of the lock that k holds.
func readLastRun(ctx context.Context, k *ownerKey) (*lastRun, error) {
	r := &lastRun{owner: k, name: k.key[:strings.LastIndexByte(k.key, '/')]}
	touch := client.OpPut(k.key, "", client.WithIgnoreValue(), client.WithLease(k.s.id)) // only writes have a time
	resp, _, err := attempt.Repeat(ctx, func() (*rpcpb.TxnResponse, error) {
		return k.s.c.Txn(ctx).If(k.exists()).Then(client.OpGet(r.key()), client.OpGet(r.name+period.RestSuffix), touch).Commit()
	})
	if errors.Is(err, errs.ErrPermissionDenied) {
		return nil, fmt.Errorf("%w: the job needs the keys that begin with %q: grant them, or use a name such as %q", err, r.key(), r.name+"/job")
	}
	if err != nil {
		return nil, leaseError(err)
	}
	if !resp.Succeeded {
		return nil, k.lostError()
	}
	if kv := attempt.FirstKey(resp.Responses[0]); kv != nil {
		if r.Record, err = period.Parse(kv.Value); err != nil {
			return nil, fmt.Errorf("concurrency: key %q: %w: move the key, or use another name for the job", r.key(), err)
		}
		r.mod = kv.ModRevision
		r.resting = attempt.FirstKey(resp.Responses[1]) != nil
	}
	r.now, err = leaderTime(ctx, k.s.c, resp.Header.Revision)
	return r, err
}

// leaderTime returns the time of a revision that was just written, or the local time if it has none.
func leaderTime(ctx context.Context, c *client.Client, rev int64) (time.Time, error) {
	times, err := c.Times(ctx, rev)
	if err == nil && !times[0].Before && !times[0].Time.IsZero() {
		return times[0].Time.UTC(), nil
	}
	if errors.Is(err, errs.ErrTimesUnsupported) {
		err = nil
	}
	return time.Now().UTC().Truncate(time.Millisecond), err
}

func (r *lastRun) key() string { return r.name + period.RecordSuffix }

// write stores the record if the lock is still held. The condition on the mod revision keeps a late
// request from replacing a newer record. The optional operations are dropped if a server refuses them.
func (r *lastRun) write(ctx context.Context, optional ...client.Op) error {
	value, err := json.Marshal(r.Record)
	if err != nil {
		return err
	}
	for n := 0; ; n++ {
		resp, err := r.owner.s.c.Txn(ctx).If(r.owner.exists(), client.ModRevision(r.key()).Equal(r.mod)).
			Then(append(optional, client.OpPut(r.key(), string(value)))...).
			Else(client.OpGet(r.key()), client.OpGet(r.owner.key)).Commit()
		switch {
		case err == nil && resp.Succeeded:
			r.mod = resp.Header.Revision
			return nil
		case err == nil:
			stored := attempt.FirstKey(resp.Responses[0])
			if r.mod = stored.GetModRevision(); bytes.Equal(stored.GetValue(), value) {
				return nil // an earlier request has arrived
			}
			if attempt.FirstKey(resp.Responses[1]).GetCreateRevision() != r.owner.rev {
				return r.owner.lostError()
			}
		case attempt.MayPass(err) && retries.Wait(ctx, n) == nil:
		case len(optional) > 0:
			optional = nil
		default:
			return causeOr(ctx, err)
		}
	}
}

// rest returns the operation that writes the rest key, or none if no lease of that length is available.
// The key only matters if a clock jumps, so its absence must not make a run fail.
func (r *lastRun) rest(ctx context.Context) []client.Op {
	ttl := int64((r.Rest() - r.Took()) / time.Second)
	if ttl <= 0 {
		return nil
	}
	lease, err := r.owner.s.c.Grant(ctx, ttl, client.WithLeaseName("recent run of a job"))
	if err != nil || lease.TTL > ttl {
		return nil
	}
	return []client.Op{client.OpPut(r.name+period.RestSuffix, "", client.WithLease(client.LeaseID(lease.ID)))}
}
