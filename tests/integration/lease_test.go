package integration

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/cluster"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func leases(t *testing.T, s testCluster) {
	ctx, c := limited(t), s.Etcd(t)
	asked := time.Now()
	short := must.Get(c.Grant(ctx, 2))(t)
	put := must.Get(c.Put(ctx, key(t, "k"), "v", clientv3.WithLease(short.ID)))(t)
	ch := c.Watch(ctx, key(t, "k"), clientv3.WithRev(put.Header.Revision+1))
	if r := must.Get(c.TimeToLive(ctx, short.ID, clientv3.WithAttachedKeys()))(t); r.GrantedTTL != short.TTL || len(r.Keys) != 1 || string(r.Keys[0]) != key(t, "k") {
		t.Errorf("wrong answer of TimeToLive: %v", r)
	}
	e := collect(t, ch, 1)[0]
	if took, least := time.Since(asked), time.Duration(short.TTL)*time.Second; e.Type != clientv3.EventTypeDelete || took < least || took > least+5*time.Second {
		t.Errorf("a lease of %v ended after %v with %v", least, took, e)
	}
	if r := must.Get(c.TimeToLive(ctx, short.ID))(t); r.TTL != -1 {
		t.Errorf("an expired lease has a remaining TTL of %d s", r.TTL)
	}
	if _, err := c.Put(ctx, key(t, "k"), "v", clientv3.WithLease(short.ID)); !errors.Is(err, rpctypes.ErrLeaseNotFound) {
		t.Errorf("error for a put with an expired lease: %v", err)
	}
	if _, err := c.KeepAliveOnce(ctx, short.ID); !errors.Is(err, rpctypes.ErrLeaseNotFound) {
		t.Errorf("error for renewing an expired lease: %v", err)
	}
	long := must.Get(c.Grant(ctx, 600))(t)
	must.Get(c.Put(ctx, key(t, "a"), "", clientv3.WithLease(long.ID)))(t)
	must.Get(c.Put(ctx, key(t, "b"), "", clientv3.WithLease(long.ID)))(t)
	must.Get(c.Put(ctx, key(t, "b"), ""))(t) // detaches the key from the lease
	must.Get(c.Revoke(ctx, long.ID))(t)
	if got := must.Get(c.Get(ctx, key(t, ""), clientv3.WithPrefix()))(t); len(got.Kvs) != 1 || string(got.Kvs[0].Key) != key(t, "b") {
		t.Errorf("keys after the revoke: %v", got.Kvs)
	}
	if _, err := c.Revoke(ctx, long.ID); !errors.Is(err, rpctypes.ErrLeaseNotFound) {
		t.Errorf("error for revoking twice: %v", err)
	}
}

// leaseEverywhere checks that a lease exists on all members right after it was granted on one, and
// on none after it was revoked.
func leaseEverywhere(t *testing.T, s testCluster) {
	ctx := limited(t)
	var clients []*clientv3.Client
	for i := range s.Size() {
		clients = append(clients, s.Etcd(t, i))
	}
	var wait sync.WaitGroup
	for i := range 100 {
		wait.Go(func() {
			for range 3 {
				lease, err := clients[i%3].Grant(ctx, 60)
				if err != nil {
					t.Error(err)
					return
				}
				if _, err := clients[(i+1)%3].KeepAliveOnce(ctx, lease.ID); err != nil {
					t.Errorf("cannot renew the lease on another member: %v", err)
				}
				if r, err := clients[(i+2)%3].TimeToLive(ctx, lease.ID); err != nil || r.TTL <= 0 {
					t.Errorf("wrong remaining TTL on another member: %v, %v", r, err)
				}
				if _, err := clients[(i+1)%3].Revoke(ctx, lease.ID); err != nil {
					t.Errorf("cannot revoke the lease on another member: %v", err)
				}
				if r, err := clients[i%3].TimeToLive(ctx, lease.ID); err != nil || r.TTL != -1 {
					t.Errorf("a lease that was revoked on another member has a remaining TTL of %d s, error %v", r.TTL, err)
				}
				if _, err := clients[(i+2)%3].KeepAliveOnce(ctx, lease.ID); !errors.Is(err, rpctypes.ErrLeaseNotFound) {
					t.Errorf("error for renewing a lease that was revoked on another member: %v", err)
				}
			}
		})
	}
	wait.Wait()
}

// negativeLease checks that a negative lease id is either usable on all members or refused.
func negativeLease(t *testing.T, s testCluster) {
	ctx := limited(t)
	granted, err := s.Native(t).Grant(ctx, 60, nativeLeaseID(-5))
	if err != nil {
		t.Logf("refused: %v", err)
		return
	}
	for i := range s.Size() {
		c := s.Etcd(t, i)
		if r := must.Get(c.TimeToLive(ctx, clientv3.LeaseID(granted.ID)))(t); r.TTL <= 0 {
			t.Errorf("member %d: %v", i, r)
		}
		must.Get(c.Put(ctx, key(t, fmt.Sprint(i)), "", clientv3.WithLease(clientv3.LeaseID(granted.ID))))(t)
	}
	must.Get(s.Etcd(t).Revoke(ctx, clientv3.LeaseID(granted.ID)))(t)
	if got := must.Get(s.Etcd(t).Get(ctx, key(t, ""), clientv3.WithPrefix()))(t); len(got.Kvs) != 0 {
		t.Errorf("keys after the revoke: %v", got.Kvs)
	}
}

// leaseAge checks that transfers of leadership neither extend nor shorten a lease.
func leaseAge(t *testing.T, s testCluster) {
	ctx, c := limited(t), s.Etcd(t)
	lease := must.Get(c.Grant(ctx, 100))(t)
	begin := time.Now()
	cluster.Eventually(t, 20*time.Second, func() error { // wait until the lease has aged
		if r := must.Get(c.TimeToLive(ctx, lease.ID))(t); r.TTL > 96 {
			return fmt.Errorf("%d s left", r.TTL)
		}
		return nil
	})
	for range 3 {
		moveLeader(t, s)
	}
	age := time.Since(begin)
	for i := range s.Size() {
		r := must.Get(s.Etcd(t, i).TimeToLive(ctx, lease.ID))(t)
		// A planned transfer writes the remaining TTL to the log, so little time is added. The time
		// of the elections does not count.
		if left := time.Duration(r.TTL) * time.Second; left > 98*time.Second || left < 100*time.Second-age-2*time.Second {
			t.Errorf("member %d: %v remain of 100 s after %v and three transfers", i, left, age)
		}
	}
}

// moveLeader transfers the leadership to the next member.
func moveLeader(t *testing.T, s testCluster) {
	t.Helper()
	ctx, c := limited(t), s.Etcd(t)
	cluster.Eventually(t, 20*time.Second, func() error {
		var ids []uint64
		for _, url := range s.Endpoints() {
			st, err := c.Status(ctx, url)
			if err != nil {
				return err
			}
			ids = append(ids, st.Header.MemberId)
		}
		for i, url := range s.Endpoints() {
			st, err := c.Status(ctx, url)
			if err != nil || st.Leader != ids[i] {
				continue
			}
			_, err = s.Etcd(t, i).MoveLeader(ctx, ids[(i+1)%len(ids)])
			return err
		}
		return errors.New("there is no leader")
	})
}
