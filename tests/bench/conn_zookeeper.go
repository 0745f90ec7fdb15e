package main

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log"
	"path"
	"sync/atomic"
	"time"

	"github.com/go-zookeeper/zk"
	"golang.org/x/sync/errgroup"
)

// zooKeeperConn has one session for each member, and uses them in turn. So ZooKeeper gets as many
// connections as the other systems, and the same share of calls at its leader.
type zooKeeperConn struct {
	sessions []*zk.Conn
	turn     atomic.Uint64
	closed   atomic.Bool
}

func dialZooKeeper(addresses []string, _ *tls.Config) (conn, error) {
	z := &zooKeeperConn{}
	for i := range addresses {
		s, _, err := zk.Connect(addresses, 20*time.Second, zk.WithLogger(log.New(io.Discard, "", 0)),
			zk.WithHostProvider(&hosts{addresses: addresses, next: i, closed: &z.closed}))
		if err != nil {
			z.close()
			return nil, err
		}
		z.sessions = append(z.sessions, s)
	}
	return z, nil
}

// hosts makes a session try the next member every 10 ms. By default, the client sleeps for a second
// after it has tried all members, which would count as a pause of ZooKeeper.
type hosts struct {
	addresses []string
	next      int
	failed    bool // whether the last attempt has failed
	closed    *atomic.Bool
}

func (h *hosts) Init([]string) error { return nil }
func (h *hosts) Len() int            { return len(h.addresses) }
func (h *hosts) Connected()          { h.failed = false }

// Next returns the next address. The session notices that it is closed only if retryStart is true.
func (h *hosts) Next() (address string, retryStart bool) {
	if h.failed {
		time.Sleep(10 * time.Millisecond)
	}
	address = h.addresses[h.next%len(h.addresses)]
	h.next, h.failed = h.next+1, true
	return address, h.closed.Load()
}

func (z *zooKeeperConn) close() {
	z.closed.Store(true)
	for _, s := range z.sessions {
		s.Close()
	}
}

func (z *zooKeeperConn) unknown(err error) bool { return !errors.Is(err, zk.ErrNoServer) }

// call calls f with the next session. The client has no contexts, so a call with a deadline gets a
// goroutine. Other calls do not pay for one. They end with an answer or with close.
func (z *zooKeeperConn) call(ctx context.Context, f func(*zk.Conn) (int64, error)) (int64, error) {
	s := z.sessions[z.turn.Add(1)%uint64(len(z.sessions))]
	if _, ok := ctx.Deadline(); !ok {
		return f(s)
	}
	var n int64
	done := make(chan error, 1)
	go func() {
		var err error
		n, err = f(s)
		done <- err
	}()
	select {
	case err := <-done:
		return n, err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

func (z *zooKeeperConn) put(ctx context.Context, key, value string) error {
	_, err := z.call(ctx, func(s *zk.Conn) (int64, error) { return 0, setNode(s, key, []byte(value)) })
	return err
}

// setNode writes a node. It creates the node and its parents if they do not exist.
func setNode(s *zk.Conn, key string, value []byte) error {
	_, err := s.Set(key, value, -1)
	if !errors.Is(err, zk.ErrNoNode) {
		return err
	}
	switch _, err = s.Create(key, value, 0, zk.WorldACL(zk.PermAll)); {
	case errors.Is(err, zk.ErrNoNode):
		if err := setNode(s, path.Dir(key), nil); err != nil {
			return err
		}
	case !errors.Is(err, zk.ErrNodeExists):
		return err
	}
	return setNode(s, key, value)
}

func (z *zooKeeperConn) putAll(ctx context.Context, keys []string, value string) error {
	var g errgroup.Group
	for _, key := range keys {
		g.Go(func() error { return z.put(ctx, key, value) })
	}
	return g.Wait()
}

func (z *zooKeeperConn) get(ctx context.Context, key string, serializable bool) (int64, error) {
	return z.call(ctx, func(s *zk.Conn) (int64, error) {
		if !serializable { // sufficient while the leader does not change
			if _, err := s.Sync(key); err != nil {
				return 0, err
			}
		}
		_, stat, err := s.Get(key)
		if errors.Is(err, zk.ErrNoNode) {
			return 0, nil
		} else if err != nil {
			return 0, err
		}
		return int64(stat.Version) + 1, nil
	})
}
