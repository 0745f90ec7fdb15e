package main

import (
	"context"
	"fmt"
	"io"
	"sync"
)

// conn is an instance of a client, with the calls that all systems have.
type conn interface {
	put(ctx context.Context, key, value string) error
	// putAll writes several keys, in one transaction if the client can.
	putAll(ctx context.Context, keys []string, value string) error
	// get reads a key, and returns the number of its writes, or 0 if it does not exist.
	get(ctx context.Context, key string, serializable bool) (version int64, err error)
	// unknown reports whether a put with this error may have been applied.
	unknown(err error) bool
	close()
}

// v3Conn is a conn with the other calls of etcd's API.
type v3Conn interface {
	conn
	// update is a transaction that writes the key if it exists, and reads it otherwise.
	update(ctx context.Context, key, value string) error
	// list returns the number of pairs that it has read from a range.
	list(ctx context.Context, from, to string, limit int64) (int, error)
	count(ctx context.Context, prefix string) (int64, error)
	// watch creates a watcher of a range. Each call of next waits for a response, and returns the
	// number of its events.
	watch(ctx context.Context, from, to string) (next func() (int, error), err error)
	grant(ctx context.Context, ttl int64) (lease int64, err error)
	attach(ctx context.Context, key, value string, lease int64) error
	renew(ctx context.Context, lease int64) error
	revoke(ctx context.Context, lease int64) error
	// lockOnce acquires and releases a lock through the Lock service.
	lockOnce(ctx context.Context, name string, lease int64) error
	// snapshot requests a snapshot from the only member of the conn.
	snapshot(ctx context.Context) (io.ReadCloser, error)
}

// dial returns a conn that knows these members. It is closed at the end of the trial.
func dial[C conn](t *trial, members ...*member) (typed C, err error) {
	c, err := t.system.dial(addresses(members), t.appTLS)
	if err != nil {
		return typed, err
	}
	t.open = append(t.open, c)
	typed, ok := c.(C)
	if !ok {
		return typed, fmt.Errorf("the client of %s lacks calls of this workload", t.system.name)
	}
	return typed, nil
}

// dialMany returns n conns that know all members, or as many as -conns demands.
func dialMany[C conn](t *trial, n int) ([]C, error) {
	if t.conns > 0 {
		n = t.conns
	}
	all := make([]C, n)
	for i := range all {
		var err error
		if all[i], err = dial[C](t, t.nodes...); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func (t *trial) closeConns() {
	var wg sync.WaitGroup
	for _, c := range t.open {
		wg.Go(c.close)
	}
	wg.Wait()
	t.open = nil
}
