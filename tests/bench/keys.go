package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"golang.org/x/sync/errgroup"
)

const (
	prefix, prefixEnd = "/bench/", "/bench0"
	fewKeys           = 10_000    // number of keys in workloads without many keys
	batchBytes        = 512 << 10 // limit of the values in one transaction of preload
)

func key(i int) string { return fmt.Sprintf("%s%08d", prefix, i) }

func anyKey() string { return key(rand.IntN(fewKeys)) }

func letters(n int) string {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte('a' + rand.IntN(26))
	}
	return string(b)
}

// preload writes the first n keys, and waits until all members have them.
func (t *trial) preload(ctx context.Context, n int) error {
	c, err := dial[conn](t, t.nodes...)
	if err != nil {
		return err
	}
	g, loading := errgroup.WithContext(ctx)
	g.SetLimit(16)
	size := min(100, batchBytes/max(1, len(t.value)))
	for first := 0; first < n && loading.Err() == nil; first += size {
		g.Go(func() error {
			var keys []string
			for i := first; i < min(n, first+size); i++ {
				keys = append(keys, key(i))
			}
			return await(loading, func() error { // a server may refuse calls while it is behind
				ctx, cancel := context.WithTimeout(loading, waitLimit)
				defer cancel()
				return c.putAll(ctx, keys, t.value)
			})
		})
	}
	if err := g.Wait(); err != nil {
		return fmt.Errorf("cannot load %d keys: %w", n, err)
	}
	t.loaded = n
	return t.awaitServing(ctx, t.nodes...)
}

// driveOver is like drive, with n keys loaded.
func driveOver[C conn](ctx context.Context, t *trial, n int, l load[C]) (figures, error) {
	if t.loaded < n {
		if err := t.preload(ctx, n); err != nil {
			return nil, err
		}
	}
	return drive(ctx, t, l)
}

func puts(workers, conns int) runner {
	return func(ctx context.Context, t *trial) (figures, error) {
		return drive(ctx, t, load[conn]{workers: workers, conns: conns, op: t.putAny})
	}
}

func (t *trial) putAny(ctx context.Context, c conn, _, _ int) error {
	return c.put(ctx, anyKey(), t.value)
}

func getExisting(ctx context.Context, c conn, serializable bool) error {
	version, err := c.get(ctx, anyKey(), serializable)
	if err == nil && version == 0 {
		return errors.New("a loaded key does not exist")
	}
	return err
}

func gets(workers, conns int, serializable bool) runner {
	return func(ctx context.Context, t *trial) (figures, error) {
		return driveOver(ctx, t, fewKeys, load[conn]{workers: workers, conns: conns, op: func(ctx context.Context, c conn, _, _ int) error {
			return getExisting(ctx, c, serializable)
		}})
	}
}

func mixed(ctx context.Context, t *trial) (figures, error) {
	return driveOver(ctx, t, fewKeys, load[conn]{workers: 64, conns: 8, op: func(ctx context.Context, c conn, _, i int) error {
		if i%5 == 0 {
			return c.put(ctx, anyKey(), t.value)
		}
		return getExisting(ctx, c, false)
	}})
}

func txns(ctx context.Context, t *trial) (figures, error) {
	return driveOver(ctx, t, fewKeys, load[v3Conn]{workers: 64, conns: 8, op: func(ctx context.Context, c v3Conn, _, _ int) error {
		return c.update(ctx, anyKey(), t.value)
	}})
}

// expect returns err, or an error if a read has returned another number of keys than it should.
func expect(got, want int, err error) error {
	if err == nil && got != want {
		return fmt.Errorf("got %d keys instead of %d", got, want)
	}
	return err
}

func ranges(ctx context.Context, t *trial) (figures, error) {
	return driveOver(ctx, t, fewKeys, load[v3Conn]{workers: 8, conns: 8, op: func(ctx context.Context, c v3Conn, _, _ int) error {
		first := rand.IntN(fewKeys - 1000)
		n, err := c.list(ctx, key(first), key(first+1000), 0)
		return expect(n, 1000, err)
	}})
}

func pages(ctx context.Context, t *trial) (figures, error) {
	size := min(500, t.keys)
	return driveOver(ctx, t, t.keys, load[v3Conn]{workers: 8, conns: 8, op: func(ctx context.Context, c v3Conn, _, _ int) error {
		n, err := c.list(ctx, key(rand.IntN(t.keys-size+1)), prefixEnd, int64(size))
		return expect(n, size, err)
	}})
}

func counts(ctx context.Context, t *trial) (figures, error) {
	return driveOver(ctx, t, t.keys, load[v3Conn]{workers: 8, conns: 8, op: func(ctx context.Context, c v3Conn, _, _ int) error {
		n, err := c.count(ctx, prefix)
		return expect(int(n), t.keys, err)
	}})
}
