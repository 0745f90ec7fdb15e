package budget

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// One oversized response at a time exists beside the others. A client that does not read it gives way.
func TestOversized(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(Config{Call: mib, All: 2 * mib, Oversized: 100 * mib, Client: of})
		oversize := func(s *Share) {
			if err := take(t.Context(), s, 3*mib); !errors.Is(err, ErrTooLarge) {
				t.Errorf("before Oversize: %v", err)
			}
			if err := errors.Join(s.Oversize(t.Context()), s.Take(3*mib)); err != nil {
				t.Error(err)
			}
		}
		first, second, normal := b.Open(), open(t.Context(), b, "2"), open(t.Context(), b, "1")
		connection := NewContext(as(t.Context(), "1"), first)
		oversize(first)
		first.Complete()
		go oversize(second)
		synctest.Wait()
		if s := b.Stats(); s.Waiting != 1 || s.Held != 3*mib {
			t.Errorf("while the first response is sent: %+v", s)
		}
		if err := normal.Take(mib); err != nil {
			t.Errorf("a call within the limit: %v", err)
		}
		normal.Close()
		<-connection.Done()
		first.Close()
		synctest.Wait()
		if err := second.Take(98 * mib); !errors.Is(err, ErrTooLarge) || !errors.Is(second.Oversize(t.Context()), ErrTooLarge) {
			t.Errorf("above the higher limit: %v", err)
		}
		second.Reset()
		if err := second.Take(2 * mib); !errors.Is(err, ErrTooLarge) {
			t.Errorf("after Reset: %v", err)
		}
		if s := b.Stats(); s.Waiting != 0 || s.Held != 0 || s.Disconnected != 1 {
			t.Errorf("at the end: %+v", s)
		}
		time.Sleep(2 * inspectEvery) // the timer ends
	})
}
