package budget

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/coordd/coordd/internal/test/testenv"
)

const mib = 1 << 20

type testKey struct{}

// of returns the client of a call. Its Disconnect ends the context.
func of(ctx context.Context) Client {
	c, _ := ctx.Value(testKey{}).(Client)
	return c
}

// as returns the context of a call by the client key.
func as(ctx context.Context, key string) context.Context {
	ctx, end := context.WithCancel(ctx)
	return context.WithValue(ctx, testKey{}, Client{Key: key, Disconnect: end})
}

// open returns the share of a new call by the client key.
func open(ctx context.Context, b *Budget, key string) *Share {
	s := b.Open()
	NewContext(as(ctx, key), s)
	return s
}

// take takes n bytes in small steps, as a growing response does. It waits if necessary.
func take(ctx context.Context, s *Share, n int) error {
	for {
		var err error
		for left := n; left > 0 && err == nil; left -= 100_000 {
			err = s.Take(min(left, 100_000))
		}
		if !errors.Is(err, ErrFull) {
			return err
		}
		if err := s.Wait(ctx); err != nil {
			return err
		}
	}
}

func TestLimits(t *testing.T) {
	b := New(Config{Call: 2 * mib, All: 4 * mib, Client: of})
	one, two := open(t.Context(), b, "1"), open(t.Context(), b, "2")
	if err := one.Take(2 * mib); err != nil {
		t.Fatal(err)
	}
	if err := one.Take(1); !errors.Is(err, ErrTooLarge) {
		t.Errorf("more than one call may take: %v", err)
	}
	if err := two.Take(free); err != nil || two.Held() != 0 {
		t.Errorf("a small response: %v, holds %d", err, two.Held())
	}
	if err := two.Take(mib); !errors.Is(err, ErrFull) {
		t.Errorf("more than half of the rest: %v", err)
	}
	one.Close()
	one.Close()
	if err := one.Take(1); !errors.Is(err, ErrClosed) {
		t.Errorf("a closed share: %v", err)
	}
	if err := two.Take(1); err != nil {
		t.Errorf("after the other has closed: %v", err)
	}
	two.Reset()
	if held := two.Held(); held != 0 || b.Stats() != (Stats{}) || len(b.accounts) > 0 {
		t.Errorf("holds %d after Reset, %+v", held, b.Stats())
	}
	var none *Share
	if err := errors.Join(none.Take(1<<40), FromContext(t.Context()).Take(1<<40)); err != nil {
		t.Errorf("without a share: %v", err)
	}
	none.Close()
}

// A share keeps the bytes of a measured response until the response is built.
func TestRestart(t *testing.T) {
	b := New(Config{Call: 2 * mib, All: 4 * mib})
	s := b.Open()
	if err := s.Take(3 * mib / 2); err != nil {
		t.Fatal(err)
	}
	s.Restart()
	if held := s.Held(); held != 3*mib/2 {
		t.Errorf("holds %d", held)
	}
	if err := b.Open().Take(mib); !errors.Is(err, ErrFull) {
		t.Errorf("another call took the bytes: %v", err)
	}
	if err := s.Take(2 * mib); err != nil {
		t.Error(err)
	}
}

// The calls of a client are served in order of arrival, as many at a time as its half of the budget
// permits.
func TestWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(Config{Call: mib, All: 4 * mib})
		var mu sync.Mutex // guards the numbers
		running, most, finished := 0, 0, 0
		for i := range 20 {
			go func() {
				time.Sleep(time.Duration(i) * time.Millisecond) // the order of arrival
				s := b.Open()
				defer s.Close()
				if err := take(t.Context(), s, mib); err != nil {
					t.Error(err)
				}
				mu.Lock()
				if finished > i || i > finished+1 {
					t.Errorf("call %d has its turn after %d", i, finished)
				}
				running++
				most = max(most, running)
				mu.Unlock()
				time.Sleep(time.Second)
				mu.Lock()
				defer mu.Unlock()
				running--
				finished++
			}()
		}
		time.Sleep(time.Hour)
		mu.Lock()
		defer mu.Unlock()
		if finished != 20 || most != 2 {
			t.Errorf("%d calls ended, %d at a time", finished, most)
		}
	})
}

// Clients take turns, regardless of how many calls each of them makes.
func TestTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(Config{Call: 4 * mib, All: 8 * mib, Client: of})
		var mu sync.Mutex
		var order strings.Builder
		read := func(key string) {
			s := open(t.Context(), b, key)
			defer s.Close()
			if err := take(t.Context(), s, 4*mib); err != nil {
				t.Error(err)
			}
			mu.Lock()
			order.WriteString(key)
			mu.Unlock()
			// All calls end before the first inspection, which would begin a second turn.
			time.Sleep(inspectEvery / 20)
		}
		for range 8 {
			go read("a")
		}
		synctest.Wait()
		go read("b")
		go read("b")
		synctest.Wait()
		go read("c")
		time.Sleep(time.Hour)
		mu.Lock()
		defer mu.Unlock()
		if got := order.String(); got != "aabcabaaaaa" {
			t.Errorf("served in the order %s", got)
		}
	})
}

// A client that reads nothing leaves enough memory for the large responses of others.
func TestSilentClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(Config{Call: 4 * mib, All: 8 * mib, Client: of})
		for range 100 {
			go func() {
				s := open(t.Context(), b, "silent")
				defer s.Close()
				if take(t.Context(), s, 3*mib/2) == nil {
					s.Complete()
				}
				<-t.Context().Done()
			}()
		}
		synctest.Wait()
		for range 10 {
			s := open(t.Context(), b, "good")
			begin := time.Now()
			if err := take(t.Context(), s, 4*mib); err != nil {
				t.Error(err)
			}
			if waited := time.Since(begin); waited > 0 {
				t.Errorf("waited for %v", waited)
			}
			s.Close()
		}
	})
}

// reader is a client that reads a response of the given size at a constant rate.
type reader struct {
	key  string
	size int
	rate int // bytes per second
}

// run returns the time after which the client was disconnected, or 0 if it has read everything.
func (r reader) run(ctx context.Context, b *Budget) time.Duration {
	ctx = as(ctx, r.key)
	s := b.Open()
	defer s.Close()
	if take(NewContext(ctx, s), s, r.size) != nil {
		return time.Nanosecond
	}
	s.Complete()
	begin := time.Now()
	for left := r.size; left > 0; left -= r.rate / 10 {
		select {
		case <-ctx.Done():
			return time.Since(begin)
		case <-time.After(100 * time.Millisecond):
			if r.rate > 0 {
				s.Sent(min(left, r.rate/10))
			}
		}
	}
	return 0
}

// Slow readers are disconnected only if others wait for their memory.
func TestSlowReaders(t *testing.T) {
	for name, c := range map[string]struct {
		readers []reader
		waiting string        // client that needs memory; "" = none
		first   time.Duration // when the first reader is disconnected; 0 = never
	}{
		"nobody waits":          {[]reader{{"a", 4 * mib, 0}, {"b", 2 * mib, 0}}, "", 0},
		"others have room":      {[]reader{{"a", 4 * mib, 0}}, "x", 0},
		"silent":                {[]reader{{"a", 4 * mib, 0}, {"b", 2 * mib, 0}}, "x", readTimeout},
		"silent to itself":      {[]reader{{"a", 4 * mib, 0}}, "a", readTimeout},
		"slow":                  {[]reader{{"a", 4 * mib, mib / 20}, {"b", 4 * mib, mib / 20}}, "x", readTimeout},
		"slow to itself":        {[]reader{{"a", 4 * mib, mib / 20}}, "a", 0},
		"slow, but fast enough": {[]reader{{"a", 4 * mib, mib / 3}, {"b", 4 * mib, mib / 3}}, "x", 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				b := New(Config{Call: 4 * mib, All: 8 * mib, Client: of})
				cut := make([]time.Duration, len(c.readers))
				var wg sync.WaitGroup
				for i, r := range c.readers {
					wg.Go(func() { cut[i] = r.run(ctx, b) })
					synctest.Wait()
				}
				if c.waiting != "" {
					s := open(ctx, b, c.waiting)
					if err := take(ctx, s, 4*mib); err != nil {
						t.Error(err)
					}
					s.Close()
				}
				stats := b.Stats()
				time.Sleep(200 * time.Second)
				cancel()
				wg.Wait()
				if stats.Disconnected > 0 != (c.first > 0) {
					t.Errorf("%d clients were disconnected", stats.Disconnected)
				}
				if c.first > 0 && (cut[0] < c.first || cut[0] > c.first+3*time.Second) {
					t.Errorf("disconnected after %v", cut[0])
				}
			})
		})
	}
}

// Wait returns when its context ends, and holds no bytes after that.
func TestWaitEndsWithContext(t *testing.T) {
	b := New(Config{Call: mib, All: mib})
	holder, waiter := b.Open(), b.Open()
	if err := take(t.Context(), holder, mib); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := waiter.Wait(ctx); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	holder.Close()
	if err := take(t.Context(), waiter, mib); err != nil {
		t.Error(err)
	}
}

// A waiting call gets the bytes of a response that was dropped without closing its share.
func TestDroppedResponse(t *testing.T) {
	testenv.SkipLong(t)
	b := New(Config{Call: mib, All: mib})
	s := b.Open()
	if err := take(t.Context(), s, mib); err != nil {
		t.Fatal(err)
	}
	response := &struct{ data []byte }{make([]byte, 100)}
	CloseWith(response, s)
	runtime.KeepAlive(response)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := take(ctx, b.Open(), mib); err != nil {
		t.Error(err)
	}
}

// TestRandomReaders checks that all calls are served if all clients read, that the budget is never
// exceeded, and that nothing remains held.
func TestRandomReaders(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		call := rapid.Int64Range(1, 8).Draw(r, "call") * mib
		all := rapid.Int64Range(1, 20).Draw(r, "all") * mib
		type step struct {
			key               string
			size              int
			start, build, end time.Duration
			gone              bool // the client gives up after a second
		}
		ms := func(name string, most int) time.Duration {
			return time.Duration(rapid.IntRange(0, most).Draw(r, name)) * time.Millisecond
		}
		var steps []step
		for range rapid.IntRange(1, 40).Draw(r, "calls") {
			steps = append(steps, step{
				key: rapid.SampledFrom([]string{"a", "b", "c", "d"}).Draw(r, "client"), size: rapid.IntRange(1, int(call)).Draw(r, "size"),
				start: ms("start", 3000), build: ms("build", 100), end: ms("read", 2000), gone: rapid.IntRange(0, 9).Draw(r, "gone") == 0,
			})
		}
		synctest.Test(t, func(t *testing.T) {
			b := New(Config{Call: call, All: all, Client: of})
			var wg sync.WaitGroup
			for _, c := range steps {
				wg.Go(func() {
					time.Sleep(c.start)
					limit := time.Hour
					if c.gone {
						limit = time.Second
					}
					ctx, cancel := context.WithTimeout(t.Context(), limit)
					defer cancel()
					s := open(ctx, b, c.key)
					defer s.Close()
					if err := take(ctx, s, c.size); err != nil {
						if !c.gone {
							r.Errorf("a response of %d bytes: %v", c.size, err)
						}
						return
					}
					time.Sleep(c.build)
					s.Complete()
					if held := b.Stats().Held; held < 0 || held > b.all {
						r.Errorf("%d of %d bytes are held", held, b.all)
					}
					for range 10 {
						time.Sleep(c.end / 10)
						s.Sent(c.size / 10)
					}
				})
			}
			wg.Wait()
			if s := b.Stats(); s.Held != 0 || s.Waiting != 0 || s.Disconnected != 0 || len(b.accounts)+len(b.turns)+len(b.sending) != 0 {
				r.Errorf("%+v remains, %d accounts, %d turns, %d responses", s, len(b.accounts), len(b.turns), len(b.sending))
			}
		})
	})
}
