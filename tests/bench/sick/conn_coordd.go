package main

import (
	"context"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
)

func (c *cluster) dialCoordd(_ context.Context, members []*member) (conn, error) {
	var opts []client.Option
	if c.tls != nil {
		opts = append(opts, client.WithTLS(c.tls), client.WithCredentials(appUser, password))
	}
	own, err := client.New(clientURLs(members), opts...)
	return coorddConn{own}, err
}

type coorddConn struct{ *client.Client }

func (c coorddConn) put(ctx context.Context, key, value string) error {
	return errorOf(c.Put(ctx, key, value))
}

func (c coorddConn) get(ctx context.Context, key string) error { return errorOf(c.Get(ctx, key)) }

func (c coorddConn) watch(ctx context.Context, key string, seen func([]byte)) {
	for r, err := range c.Watch(ctx, key).All() {
		if err != nil {
			return // the watch counts as stale from now on
		}
		for _, e := range r.Events {
			seen(e.Kv.Value)
		}
	}
}

func (c coorddConn) openSession(ctx context.Context, lock string) (session, error) {
	s, err := concurrency.NewSession(ctx, c.Client, concurrency.WithTTL(leaseTTL))
	if err != nil {
		return nil, err
	}
	return coorddSession{s, concurrency.NewMutex(s, lock)}, nil
}

type coorddSession struct {
	*concurrency.Session
	*concurrency.Mutex
}

func (s coorddSession) owns(ctx context.Context) bool {
	r, err := s.Client().Txn(ctx).If(s.IsOwner()).Then(client.OpGet(s.Key())).Commit()
	return err == nil && r.Succeeded
}
