package client_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/client/concurrency/recipe"
	"github.com/coordd/coordd/internal/test/testenv"
)

// Everything that ends with its context while no member can be reached returns an error that wraps the cause of the
// context and names the last failure.
func TestContextErrorsNameReason(t *testing.T) {
	stopped := errors.New("stopped")
	nothing := func(context.Context) error { return nil }
	for name, do := range map[string]func(context.Context, *client.Client) error{
		"get":   func(ctx context.Context, c *client.Client) error { _, err := c.Get(ctx, "k"); return err },
		"put":   func(ctx context.Context, c *client.Client) error { _, err := c.Put(ctx, "k", "v"); return err },
		"grant": func(ctx context.Context, c *client.Client) error { _, err := c.Grant(ctx, 10); return err },
		"watch": func(ctx context.Context, c *client.Client) error {
			_, err := c.Watch(ctx, "k").Next(context.Background())
			return err
		},
		"next": func(ctx context.Context, c *client.Client) error {
			_, err := c.Watch(context.Background(), "k", client.WithRev(1)).Next(ctx)
			return err
		},
		"login": func(ctx context.Context, c *client.Client) error {
			u, err := client.New(c.Endpoints(), client.WithCredentials("u", "p"), client.WithDialer(refuse))
			if err != nil {
				return err
			}
			defer u.Close()
			_, err = u.Get(ctx, "k")
			return err
		},
		"session": func(ctx context.Context, c *client.Client) error {
			_, err := concurrency.NewSession(ctx, c)
			return err
		},
		"WithLock": func(ctx context.Context, c *client.Client) error { return concurrency.WithLock(ctx, c, "l", nothing) },
		"Lead":     func(ctx context.Context, c *client.Client) error { return concurrency.Lead(ctx, c, "l", "v", nothing) },
		"Observe": func(ctx context.Context, c *client.Client) error {
			_, err := concurrency.Observe(ctx, c, "l").Next()
			return err
		},
		"Work": func(ctx context.Context, c *client.Client) error {
			return recipe.NewJobQueue(c, "q").Work(ctx, func(context.Context, *recipe.Job) error { return nil })
		},
	} {
		for _, names := range [][]string{{"a"}, {"a", "b"}} {
			synctest.Test(t, func(t *testing.T) {
				n := newNetwork(t, names...)
				for _, m := range n.members {
					m.down()
				}
				c := n.client(names)
				ctx, cancel := context.WithTimeoutCause(context.Background(), 10*time.Second, stopped)
				defer cancel()
				err := do(ctx, c)
				if !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, stopped) {
					t.Errorf("%s: %v is not that of the context", name, err)
				}
				if text := fmt.Sprint(err); !strings.Contains(text, "connection refused") || !strings.Contains(text, "endpoint ") {
					t.Errorf("%s with %d endpoints: %v does not name the reason", name, len(names), err)
				}
			})
		}
	}
}

// refuse is a dialer.
func refuse(context.Context, string, string) (net.Conn, error) {
	return nil, errors.New("connection refused")
}

// A scan that loses its member after it has begun names the reason, also if the next connection only hangs.
func TestScanNamesReason(t *testing.T) {
	for reason, hangs := range map[string]bool{"connection refused": false, "waiting for connections": true} {
		synctest.Test(t, func(t *testing.T) {
			n := newNetwork(t, "a")
			n.at("a").onRange = func(context.Context, *rpcpb.RangeRequest) (*rpcpb.RangeResponse, error) {
				return &rpcpb.RangeResponse{Header: &rpcpb.ResponseHeader{Revision: 2}, Count: 5}, nil
			}
			var lost atomic.Bool
			dial := func(ctx context.Context, network, address string) (net.Conn, error) {
				if lost.Load() && hangs {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				return n.dial(ctx, network, address)
			}
			c := n.client([]string{"a"}, client.WithDialer(dial))
			s, err := c.Scan(deadline(t, 2*time.Second), "k", client.WithPrefix())
			if err != nil {
				t.Fatal(err)
			}
			lost.Store(true)
			n.at("a").down()
			synctest.Wait() // until the client has noticed it
			for _, err = range s.All() {
				if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), reason) {
					t.Errorf("got %v, want %s", err, reason)
				}
			}
			if err == nil {
				t.Error("the scan ended without an error")
			}
		})
	}
}

// While no endpoint serves a call, a watch or a keeper without a deadline, the client logs the reason once in a while.
func TestOutageIsLogged(t *testing.T) {
	testenv.SkipLong(t)
	for name, do := range map[string]func(context.Context, *client.Client){
		"call":   func(ctx context.Context, c *client.Client) { _, _ = c.Get(ctx, "k") },
		"watch":  func(ctx context.Context, c *client.Client) { _, _ = c.Watch(ctx, "k").Next(ctx) },
		"keeper": func(ctx context.Context, c *client.Client) { c.KeepAlive(ctx, 1); <-ctx.Done() },
		"short calls": func(ctx context.Context, c *client.Client) {
			for ctx.Err() == nil {
				short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
				_, _ = c.Get(short, "k")
				cancel()
			}
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := newNetwork(t, "a", "b")
			n.at("a").down()
			n.at("b").down()
			core, logs := observer.New(zapcore.InfoLevel)
			c := n.client([]string{"a", "b"}, client.WithLogger(zap.New(core)))
			ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute+30*time.Second)
			defer cancel()
			do(ctx, c)
			warnings := logs.FilterLevelExact(zapcore.WarnLevel).All()
			if len(warnings) != 5 { // after 5 s, and after each further minute
				t.Errorf("%s: %d warnings in 4.5 minutes, want 5", name, len(warnings))
			}
			for _, w := range warnings {
				if reason, _ := w.ContextMap()["reason"].(string); !strings.Contains(reason, "connection refused") {
					t.Errorf("%s: the warning %v lacks the reason", name, w.ContextMap())
				}
			}
		})
	}
}

// One endpoint that is down is no outage while another one serves the client.
func TestNoOutageWithOneEndpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, "a", "b")
		n.at("a").down()
		n.at("b").onRange = ranges(new(atomic.Int64), nil)
		core, logs := observer.New(zapcore.WarnLevel)
		c := n.client([]string{"a", "b"}, client.WithLogger(zap.New(core)))
		for range 100 {
			get(t, c)
			time.Sleep(10 * time.Second)
		}
		if logs.Len() > 0 {
			t.Errorf("logged %v", logs.All())
		}
	})
}

// With WithPermanentErrors, a call ends when each endpoint has failed once. After a first success, and if another
// endpoint works, calls go on as without the option.
func TestPermanentErrors(t *testing.T) {
	testenv.SkipLong(t)
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, "a", "b")
		reason := errors.New("wrong certificate")
		permanent := client.WithPermanentErrors(func(_ string, err error) error {
			if strings.Contains(err.Error(), "connection refused") {
				return reason
			}
			return nil
		})
		var calls atomic.Int64
		n.at("b").onPut = puts(&calls, nil)
		n.at("a").down()
		if _, err := n.client([]string{"a", "b"}, permanent).Put(t.Context(), "k", "v"); err != nil {
			t.Errorf("with one good endpoint: %v", err)
		}
		c := n.client([]string{"b"}, permanent)
		if _, err := c.Put(t.Context(), "k", "v"); err != nil {
			t.Error(err)
		}
		n.at("b").down()
		if _, err := n.client([]string{"a", "b"}, permanent).Put(t.Context(), "k", "v"); !errors.Is(err, reason) {
			t.Errorf("without a good endpoint: %v", err)
		}
		time.AfterFunc(time.Hour, n.at("b").up)
		synctest.Wait()
		if _, err := c.Put(t.Context(), "k", "v"); err != nil {
			t.Errorf("after a success: %v", err)
		}
	})
}
