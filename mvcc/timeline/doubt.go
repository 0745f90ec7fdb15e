package timeline

import (
	"fmt"
	"math"
	"time"

	"github.com/coordd/coordd/pkg/spelling"
)

// Skew is the difference between two clocks that does not count as a contradiction.
const Skew = time.Minute

// Doubt returns an error if the time of a clock contradicts an earlier one that was stored: if it lies before that
// time, or more than pause after it. Either time may be the wrong one, and a long pause may be real, so this proves
// nothing. The zero time contradicts no clock.
func Doubt(stored, clock time.Time, pause time.Duration) error {
	var relation string
	switch step := clock.Round(0).Sub(stored); {
	case stored.IsZero():
		return nil
	case step < -Skew:
		relation = "before"
	case step > max(pause, Skew):
		relation = "long after"
	default:
		return nil
	}
	return fmt.Errorf("the clock's time %s is %s the stored time %s",
		clock.Local().Format(spelling.TimeLayout), relation, stored.Local().Format(spelling.TimeLayout))
}

// RestorePause is the pause for [Doubt] in a restore. Few restores begin with older data.
const RestorePause = 30 * 24 * time.Hour

// Last returns the time of the last mark, or the zero time if there is none.
func (t *Table) Last() time.Time {
	if unixMs, _ := t.View(0, math.MaxInt64).Time(math.MaxInt64); unixMs != 0 {
		return time.UnixMilli(unixMs)
	}
	return time.Time{}
}
