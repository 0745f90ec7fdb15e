package hosts

// This file has the ways in which the client itself follows the rules of docs/lock-api.md.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/api/coorddpb"
	"github.com/coordd/coordd/api/electionpb"
	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/api/services"
	clientv3 "go.etcd.io/etcd/client/v3"
	etcdconcurrency "go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// holdNotice is the time in which a holder must see that its Hold stream has failed. The failure itself
// may release the lock, so the holder cannot learn of it beforehand.
const holdNotice = 5 * time.Second

// lockCall waits for a lock, and calls use like a lockFunc. With lease 0, the member creates a lease.
// use also gets the remaining TTL of the answer, and adds the deadline to held.valid.
type lockCall func(ctx context.Context, r *Route, name string, lease int64, use func(h held, remainingMs int64)) error

// untold is held.valid after a unary call, whose client is never told of a loss.
func untold() bool { return true }

// before returns a lock that is valid only before a deadline.
func (h held) before(deadline func() time.Time) held {
	valid := h.valid
	h.valid = func() bool { return valid() && time.Now().Before(deadline()) }
	return h
}

// withoutLease returns a way whose holder relies on the time that the answer promises.
func withoutLease(call lockCall) lockFunc {
	return func(ctx context.Context, r *Route, name string, use func(held)) error {
		sent := time.Now()
		return call(ctx, r, name, 0, func(h held, remainingMs int64) {
			use(h.before(func() time.Time { return sent.Add(time.Duration(remainingMs) * time.Millisecond) }))
		})
	}
}

// withLease returns a way whose holder renews a lease, and relies on the whole TTL after each renewal.
func withLease(call lockCall) lockFunc {
	return func(ctx context.Context, r *Route, name string, use func(held)) error {
		var renewed atomic.Pointer[time.Time] // when the last successful request was sent
		renewed.Store(new(time.Now()))
		lease, err := r.Etcd.Grant(ctx, int64(leaseTTL.Seconds()))
		if err != nil {
			return err
		}
		var renewing sync.WaitGroup
		defer renewing.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		renewing.Go(func() {
			for sleep(ctx, leaseTTL/4) {
				if sent := time.Now(); renew(ctx, r, lease.ID) == nil {
					renewed.Store(&sent)
				}
			}
		})
		return call(ctx, r, name, int64(lease.ID), func(h held, _ int64) {
			use(h.before(func() time.Time { return renewed.Load().Add(leaseTTL) }))
		})
	}
}

func renew(ctx context.Context, r *Route, lease clientv3.LeaseID) error {
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	_, err := r.Etcd.KeepAliveOnce(ctx, lease)
	return err
}

func callLock(ctx context.Context, r *Route, name string, lease int64, use func(held, int64)) error {
	locks := services.NewLockClient(r.Etcd.ActiveConnection())
	got, err := locks.Lock(ctx, &lockpb.LockRequest{Name: []byte(name), Lease: lease})
	if err != nil {
		return err
	}
	use(held{key: string(got.Key), token: got.FencingToken, valid: untold}, got.RemainingTtlMs)
	_, _ = locks.Unlock(ctx, &lockpb.UnlockRequest{Key: got.Key, FencingToken: got.FencingToken})
	return nil
}

func callCampaign(ctx context.Context, r *Route, name string, lease int64, use func(held, int64)) error {
	elections := services.NewElectionClient(r.Etcd.ActiveConnection())
	got, err := elections.Campaign(ctx, &electionpb.CampaignRequest{Name: []byte(name), Lease: lease})
	if err != nil {
		return err
	}
	use(held{key: string(got.Leader.Key), token: got.Leader.Rev, valid: untold}, got.RemainingTtlMs)
	_, _ = elections.Resign(ctx, &electionpb.ResignRequest{Leader: got.Leader})
	return nil
}

func callHold(ctx context.Context, r *Route, name string, lease int64, use func(held, int64)) error {
	var listening sync.WaitGroup
	defer listening.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // releases the lock
	stream, err := services.NewLocksClient(r.Etcd.ActiveConnection()).Hold(ctx, &coorddpb.HoldRequest{Name: []byte(name), Lease: lease})
	if err != nil {
		return err
	}
	leave := func(state coorddpb.HoldState) (*coorddpb.HoldResponse, error) {
		for {
			if got, err := stream.Recv(); err != nil || got.State != state {
				return got, err
			}
		}
	}
	got, err := leave(coorddpb.HoldState_HOLD_WAITING)
	if err != nil {
		return err
	}
	if got.State != coorddpb.HoldState_HOLD_HELD {
		return fmt.Errorf("the wait has ended with %v", got.Reason)
	}
	listening.Go(func() {
		_, _ = leave(coorddpb.HoldState_HOLD_HELD) // an error tells the holder, too
		cancel()
	})
	use(held{key: string(got.Key), token: got.FencingToken, valid: alive(ctx), notice: holdNotice}, got.RemainingTtlMs)
	return nil
}

func callHTTP(ctx context.Context, r *Route, name string, lease int64, use func(held, int64)) error {
	var got lockpb.LockResponse
	if err := post(ctx, r, "/v3/lock/lock", &lockpb.LockRequest{Name: []byte(name), Lease: lease}, &got); err != nil {
		return err
	}
	use(held{key: string(got.Key), token: got.FencingToken, valid: untold}, got.RemainingTtlMs)
	_ = post(ctx, r, "/v3/lock/unlock", &lockpb.UnlockRequest{Key: got.Key, FencingToken: got.FencingToken}, &lockpb.UnlockResponse{})
	return nil
}

// post makes a call with JSON, at any endpoint of the route.
func post(ctx context.Context, r *Route, path string, in, out proto.Message) error {
	body, err := protojson.Marshal(in)
	if err != nil {
		return err
	}
	url := r.Endpoints[rand.IntN(len(r.Endpoints))] + path
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	response, err := r.HTTP.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if body, err = io.ReadAll(response.Body); err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s: %s", url, response.Status, body)
	}
	return protojson.Unmarshal(body, out)
}

// callEtcdMutex needs a lease of the caller, because a session of etcd's client may end after its lease.
func callEtcdMutex(ctx context.Context, r *Route, name string, lease int64, use func(held, int64)) error {
	// After a failed wait, Lock deletes its key with the context of the client, so that must end with ctx.
	c := clientv3.NewCtxClient(ctx)
	c.KV, c.Lease, c.Watcher = r.Etcd.KV, r.Etcd.Lease, r.Etcd.Watcher
	session, err := etcdconcurrency.NewSession(c, etcdconcurrency.WithLease(clientv3.LeaseID(lease)))
	if err != nil {
		return err
	}
	defer session.Orphan()
	m := etcdconcurrency.NewMutex(session, name)
	if err := m.Lock(ctx); err != nil {
		return err
	}
	got, err := c.Get(ctx, m.Key())
	if err != nil {
		return err
	}
	if len(got.Kvs) == 0 {
		return errors.New("the lock is already lost")
	}
	use(held{key: m.Key(), token: got.Kvs[0].CreateRevision, valid: untold}, 0)
	_ = m.Unlock(ctx)
	return nil
}
