package testenv

import (
	"iter"
	"testing"
)

// SeedsUntil iterates over the rounds of a random test that must reach a goal, such as a number of refused inputs, to
// mean anything. It yields the given number of rounds, and then more until reached reports true. So bad luck costs only
// time. The test fails if a hundred times as many rounds do not reach the goal.
func SeedsUntil(t testing.TB, rounds int, goal string, reached func() bool) iter.Seq[int] {
	return func(yield func(int) bool) {
		t.Helper()
		for round := 0; round < rounds || !reached(); round++ {
			if round == 100*rounds {
				t.Fatalf("%d rounds have not reached their goal: %s", round, goal)
			}
			if !yield(round) {
				return
			}
		}
	}
}
