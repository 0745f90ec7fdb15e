package fanout

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

type sized int

func (s sized) SizeVT() int { return int(s) }

func numbers(n int) (all []int) {
	for i := range n {
		all = append(all, i)
	}
	return all
}

func TestWindow(t *testing.T) {
	const items = 1000
	for _, x := range []struct {
		name  string
		limit int
		size  func(i int) sized
		// widest is the largest window in the second half of the items.
		widest, rounds int
	}{
		{"small results", 2 * Width, func(int) sized { return 100 }, Width, 9},
		{"a lower limit", 10, func(int) sized { return 100 }, 10, 100},
		{"large results", Width, func(int) sized { return Bytes / 8 }, 8, 125},
		{"huge results", Width, func(int) sized { return 2 * Bytes }, minWidth, 250},
		{"a huge result at the start", Width, func(i int) sized { return sized(max(0, 1-i) * Bytes) }, Width, 20},
	} {
		t.Run(x.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var begun atomic.Int64
				var used []int
				begin, widest := time.Now(), 0
				ctx := WithWidth(t.Context(), x.limit)
				err := Each(ctx, numbers(items), func(_ context.Context, i int) (sized, error) {
					begun.Add(1)
					time.Sleep(time.Second)
					return x.size(i), nil
				}, func(i int, _ sized) error {
					if synctest.Wait(); i >= items/2 {
						widest = max(widest, int(begun.Load())-i)
					}
					used = append(used, i)
					return nil
				})
				rounds := int(time.Since(begin) / time.Second)
				if err != nil || !slices.Equal(used, numbers(items)) || widest != x.widest || rounds > x.rounds {
					t.Errorf("%v, %d results, %d calls at a time, %d round trips", err, len(used), widest, rounds)
				}
			})
		})
	}
}

func TestFirstErrorInOrderEndsTheCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second := errors.New("first"), errors.New("second")
		var running atomic.Int64
		err := Do(t.Context(), numbers(1000), func(ctx context.Context, i int) error {
			running.Add(1)
			defer running.Add(-1)
			switch i {
			case 0:
				time.Sleep(time.Second)
				return first
			case 1:
				return second
			}
			<-ctx.Done()
			time.Sleep(time.Second)
			return ctx.Err()
		})
		if err != first || running.Load() != 0 {
			t.Errorf("%v, and %d calls still run", err, running.Load())
		}
	})
}
