package main

import (
	"context"
	"crypto/tls"
	"errors"
	"io"

	"github.com/coordd/coordd/api/lockpb"
	"github.com/coordd/coordd/client"
)

// coorddConn is the client of package client, with its default options.
type coorddConn struct{ c *client.Client }

var _ v3Conn = coorddConn{}

func dialCoordd(addresses []string, secure *tls.Config) (conn, error) {
	var opts []client.Option
	if secure != nil {
		opts = append(opts, client.WithTLS(secure))
	}
	c, err := client.New(addresses, opts...)
	return coorddConn{c}, err
}

func (c coorddConn) close() { _ = c.c.Close() } // all calls have ended

func (coorddConn) unknown(err error) bool { return errors.Is(err, client.ErrUnknownOutcome) }

func (c coorddConn) put(ctx context.Context, key, value string) error {
	_, err := c.c.Put(ctx, key, value)
	return err
}

func (c coorddConn) putAll(ctx context.Context, keys []string, value string) error {
	var ops []client.Op
	for _, key := range keys {
		ops = append(ops, client.OpPut(key, value))
	}
	_, err := c.c.Txn(ctx).Then(ops...).Commit()
	return err
}

func (c coorddConn) get(ctx context.Context, key string, serializable bool) (int64, error) {
	var opts []client.GetOption
	if serializable {
		opts = append(opts, client.WithSerializable())
	}
	r, err := c.c.Get(ctx, key, opts...)
	if err != nil || len(r.Kvs) == 0 {
		return 0, err
	}
	return r.Kvs[0].Version, nil
}

func (c coorddConn) update(ctx context.Context, key, value string) error {
	_, err := c.c.Txn(ctx).If(client.KeyExists(key)).Then(client.OpPut(key, value)).Else(client.OpGet(key)).Commit()
	return err
}

func (c coorddConn) list(ctx context.Context, from, to string, limit int64) (int, error) {
	r, err := c.c.Get(ctx, from, client.WithRange(to), client.WithLimit(limit))
	return len(r.GetKvs()), err
}

func (c coorddConn) count(ctx context.Context, prefix string) (int64, error) {
	r, err := c.c.Get(ctx, prefix, client.WithPrefix(), client.WithCountOnly())
	return r.GetCount(), err
}

func (c coorddConn) watch(ctx context.Context, from, to string) (func() (int, error), error) {
	opts := []client.WatchOption{client.WithCreatedNotify()}
	if to != "" {
		opts = append(opts, client.WithRange(to))
	}
	w := c.c.Watch(ctx, from, opts...)
	next := func() (int, error) {
		r, err := w.Next(ctx)
		if err != nil {
			return 0, err
		}
		return len(r.Events), nil
	}
	_, err := next()
	return next, err
}

func (c coorddConn) grant(ctx context.Context, ttl int64) (int64, error) {
	r, err := c.c.Grant(ctx, ttl)
	return r.GetID(), err
}

func (c coorddConn) attach(ctx context.Context, key, value string, lease int64) error {
	_, err := c.c.Put(ctx, key, value, client.WithLease(client.LeaseID(lease)))
	return err
}

func (c coorddConn) renew(ctx context.Context, lease int64) error {
	_, err := c.c.KeepAliveOnce(ctx, client.LeaseID(lease))
	return err
}

func (c coorddConn) revoke(ctx context.Context, lease int64) error {
	_, err := c.c.Revoke(ctx, client.LeaseID(lease))
	return err
}

func (c coorddConn) lockOnce(ctx context.Context, name string, lease int64) error {
	r, err := c.c.Lock(ctx, &lockpb.LockRequest{Name: []byte(name), Lease: lease})
	if err == nil {
		_, err = c.c.Unlock(ctx, &lockpb.UnlockRequest{Key: r.Key})
	}
	return err
}

func (c coorddConn) snapshot(ctx context.Context) (io.ReadCloser, error) {
	return c.c.Snapshot(ctx, "")
}
