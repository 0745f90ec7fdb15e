package typed_test

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/typed"
	"github.com/coordd/coordd/internal/test/must"
)

// Each process has the last valid value. It fails instead exactly if it has seen only invalid values.
func TestFollowersAgreeOrFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, c := start(t)
		type process struct {
			value func(context.Context) (int, error)
			all   func(context.Context) (map[string]int, error)
		}
		var processes []process // one starts after each write
		v, m := typed.NewValue(c, "m/k", initial), typed.NewMap[int](c, "m/")
		must.OK(t, m.Put(ctx, "other", 1))
		random := rand.New(rand.NewPCG(1, 0))
		lastValid, valid := -1, initial
		for i := range 40 {
			var err error
			switch random.IntN(4) {
			case 0:
				lastValid, valid, err = i, i, v.Put(ctx, i)
			case 1:
				lastValid, valid, err = i, initial, m.Delete(ctx, "k")
			default:
				_, err = c.Put(ctx, "m/k", "six")
			}
			must.OK(t, err)
			processes = append(processes, process{v.Follow(ctx, nil), m.Follow(ctx, nil)})
			time.Sleep(100 * time.Millisecond)
			for started, p := range processes {
				fails, want := started > lastValid, map[string]int{"other": 1}
				n, err := p.value(ctx)
				if _, invalid := errors.AsType[*typed.DecodeError](err); invalid != fails || !fails && n != valid {
					t.Fatalf("write %d, process %d: got %d, %v, and %d is valid", i, started, n, err, valid)
				}
				if !fails && valid != initial {
					want["k"] = valid
				}
				all, err := p.all(ctx)
				if (err != nil) != fails {
					t.Fatalf("write %d, process %d: got the error %v", i, started, err)
				}
				t.Cleanup(func() { // later writes must not change the result
					if !maps.Equal(all, want) {
						t.Errorf("write %d, process %d: got %v, want %v", i, started, all, want)
					}
				})
			}
		}
	})
}

func TestFollowFailsAfterMissedValuesAndAtItsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, c := start(t)
		put := func(value string) {
			_, err := c.Put(ctx, "k", value)
			must.OK(t, err)
			time.Sleep(10 * time.Millisecond)
		}
		reports := make(chan error)
		current := typed.NewValue(c, "k", 0).Follow(ctx, func(err error) { reports <- err })
		_, err := current(ctx)
		must.OK(t, err)
		put("true") // its report blocks the follower
		for i := range 200 {
			put(strconv.Itoa(i))
		}
		put("[]")
		wantText(t, <-reports, "bool")
		wantText(t, <-reports, "array")
		_, err = current(ctx)
		wantText(t, err, "array")

		put("1")
		must.OK(t, c.Close())
		synctest.Wait()
		_, err = current(ctx)
		wantIs(t, err, client.ErrClosed)
	})
}
