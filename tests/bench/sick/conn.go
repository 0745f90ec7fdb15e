package main

import (
	"context"
	"time"
)

const (
	keyPrefix = "bench/"
	clockKey  = keyPrefix + "clock" // its value is the start of the put that wrote it
	leaseTTL  = 5 * time.Second
)

// conn is one instance of a client, reduced to what is measured.
type conn interface {
	put(ctx context.Context, key, value string) error
	get(ctx context.Context, key string) error
	// watch calls seen with each new value, until ctx ends.
	watch(ctx context.Context, key string, seen func(value []byte))
	// openSession grants a lease and keeps it alive. The session can acquire the named lock.
	openSession(ctx context.Context, lock string) (session, error)
}

// session is a lease together with a lock.
type session interface {
	Done() <-chan struct{}
	Close() error
	Lock(ctx context.Context) error
	Unlock(ctx context.Context) error
	// owns reports whether the cluster confirms that the session still has the lock.
	owns(ctx context.Context) bool
}

// dialer returns a conn that knows the given members.
type dialer func(ctx context.Context, members []*member) (conn, error)

func errorOf[T any](_ T, err error) error { return err }
