package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"io"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"go.uber.org/zap"
)

// etcdConn is etcd's Go client.
type etcdConn struct{ c *clientv3.Client }

var _ v3Conn = etcdConn{}

func dialEtcd(addresses []string, secure *tls.Config) (conn, error) {
	c, err := clientv3.New(clientv3.Config{Endpoints: addresses, TLS: secure, Logger: zap.NewNop()})
	return etcdConn{c}, err
}

func newEtcdClient(addresses []string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: addresses, Logger: zap.NewNop()})
}

func (e etcdConn) close() { _ = e.c.Close() } // all calls have ended

// unknown is always true, because the errors of this client do not show the outcome.
func (etcdConn) unknown(error) bool { return true }

func (e etcdConn) put(ctx context.Context, key, value string) error {
	_, err := e.c.Put(ctx, key, value)
	return err
}

func (e etcdConn) putAll(ctx context.Context, keys []string, value string) error {
	var ops []clientv3.Op
	for _, key := range keys {
		ops = append(ops, clientv3.OpPut(key, value))
	}
	_, err := e.c.Txn(ctx).Then(ops...).Commit()
	return err
}

func (e etcdConn) get(ctx context.Context, key string, serializable bool) (int64, error) {
	var opts []clientv3.OpOption
	if serializable {
		opts = append(opts, clientv3.WithSerializable())
	}
	r, err := e.c.Get(ctx, key, opts...)
	if err != nil || len(r.Kvs) == 0 {
		return 0, err
	}
	return r.Kvs[0].Version, nil
}

func (e etcdConn) update(ctx context.Context, key, value string) error {
	exists := clientv3.Compare(clientv3.CreateRevision(key), ">", 0)
	_, err := e.c.Txn(ctx).If(exists).Then(clientv3.OpPut(key, value)).Else(clientv3.OpGet(key)).Commit()
	return err
}

func (e etcdConn) list(ctx context.Context, from, to string, limit int64) (int, error) {
	r, err := e.c.Get(ctx, from, clientv3.WithRange(to), clientv3.WithLimit(limit))
	if err != nil {
		return 0, err
	}
	return len(r.Kvs), nil
}

func (e etcdConn) count(ctx context.Context, prefix string) (int64, error) {
	r, err := e.c.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
	if err != nil {
		return 0, err
	}
	return r.Count, nil
}

func (e etcdConn) watch(ctx context.Context, from, to string) (func() (int, error), error) {
	responses := e.c.Watch(ctx, from, clientv3.WithRange(to), clientv3.WithCreatedNotify())
	next := func() (int, error) {
		r, ok := <-responses
		if !ok {
			return 0, cmp.Or(ctx.Err(), io.ErrUnexpectedEOF)
		}
		return len(r.Events), r.Err()
	}
	_, err := next()
	return next, err
}

func (e etcdConn) grant(ctx context.Context, ttl int64) (int64, error) {
	r, err := e.c.Grant(ctx, ttl)
	if err != nil {
		return 0, err
	}
	return int64(r.ID), nil
}

func (e etcdConn) attach(ctx context.Context, key, value string, lease int64) error {
	_, err := e.c.Put(ctx, key, value, clientv3.WithLease(clientv3.LeaseID(lease)))
	return err
}

func (e etcdConn) renew(ctx context.Context, lease int64) error {
	_, err := e.c.KeepAliveOnce(ctx, clientv3.LeaseID(lease))
	return err
}

func (e etcdConn) revoke(ctx context.Context, lease int64) error {
	_, err := e.c.Revoke(ctx, clientv3.LeaseID(lease))
	return err
}

func (e etcdConn) lockOnce(ctx context.Context, name string, lease int64) error {
	locks := v3lockpb.NewLockClient(e.c.ActiveConnection())
	r, err := locks.Lock(ctx, &v3lockpb.LockRequest{Name: []byte(name), Lease: lease})
	if err == nil {
		_, err = locks.Unlock(ctx, &v3lockpb.UnlockRequest{Key: r.Key})
	}
	return err
}

func (e etcdConn) snapshot(ctx context.Context) (io.ReadCloser, error) {
	r, err := e.c.SnapshotWithVersion(ctx)
	if err != nil {
		return nil, err
	}
	return r.Snapshot, nil
}
