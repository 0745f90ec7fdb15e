package main

import (
	"context"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

// etcdClient returns etcd's client with the keepalive settings of Kubernetes.
func (c *cluster) etcdClient(ctx context.Context, user string, members ...*member) (*clientv3.Client, error) {
	config := clientv3.Config{
		Context: ctx, Endpoints: clientURLs(members), TLS: c.tls, Logger: zap.NewNop(),
		DialKeepAliveTime: 30 * time.Second, DialKeepAliveTimeout: 10 * time.Second,
	}
	if c.tls != nil && user != "" {
		config.Username, config.Password = user, password
	}
	return clientv3.New(config)
}

func (c *cluster) dialEtcd(ctx context.Context, members []*member) (conn, error) {
	client, err := c.etcdClient(ctx, appUser, members...)
	return etcdConn{client}, err
}

type etcdConn struct{ *clientv3.Client }

func (c etcdConn) put(ctx context.Context, key, value string) error {
	return errorOf(c.Put(ctx, key, value))
}

func (c etcdConn) get(ctx context.Context, key string) error { return errorOf(c.Get(ctx, key)) }

func (c etcdConn) watch(ctx context.Context, key string, seen func([]byte)) {
	for again := true; again; again = sleep(ctx, retryPause) {
		for r := range c.Watch(clientv3.WithRequireLeader(ctx), key) {
			for _, e := range r.Events {
				seen(e.Kv.Value)
			}
		}
	}
}

func (c etcdConn) openSession(ctx context.Context, lock string) (session, error) {
	s, err := concurrency.NewSession(c.Client, concurrency.WithContext(ctx), concurrency.WithTTL(int(leaseTTL.Seconds())))
	if err != nil {
		return nil, err
	}
	return etcdSession{s, concurrency.NewMutex(s, lock)}, nil
}

type etcdSession struct {
	*concurrency.Session
	*concurrency.Mutex
}

// Lock requires a leader. Otherwise it would wait forever at a member that is cut off.
func (s etcdSession) Lock(ctx context.Context) error {
	return s.Mutex.Lock(clientv3.WithRequireLeader(ctx))
}

func (s etcdSession) owns(ctx context.Context) bool {
	r, err := s.Client().Txn(ctx).If(s.IsOwner()).Then(clientv3.OpGet(s.Key())).Commit()
	return err == nil && r.Succeeded
}
