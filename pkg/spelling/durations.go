package spelling

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/coordd/coordd/pkg/lazy"
)

const day = 24 * time.Hour

var (
	durationPart = lazy.Regexp(`^(\d+(?:\.\d+)?)\p{Zs}*([a-zµμ]+)\p{Zs}*`)
	units        = map[string]time.Duration{
		"ns":          time.Nanosecond,
		"us":          time.Microsecond,
		"µs":          time.Microsecond,
		"μs":          time.Microsecond,
		"ms":          time.Millisecond,
		"msec":        time.Millisecond,
		"millisecond": time.Millisecond,
		"s":           time.Second,
		"sec":         time.Second,
		"second":      time.Second,
		"m":           time.Minute,
		"min":         time.Minute,
		"minute":      time.Minute,
		"h":           time.Hour,
		"hr":          time.Hour,
		"hour":        time.Hour,
		"d":           day,
		"day":         day,
		"w":           7 * day,
		"week":        7 * day,
	}
	calendarUnit = lazy.Regexp(`^(mo|month|y|yr|year)s?$`)
	capitalM     = lazy.Regexp(`\d\p{Zs}*M(\PL|$)`)

	errMonthOrMinute = errors.New("the unit M could mean months or minutes: write days or minutes, as in 30d or 30min")
	errCalendarUnit  = errors.New("months and years differ in length: write days, as in 30d")
)

// Duration returns a duration. Beside the forms of [time.ParseDuration], it accepts days, weeks, words such as min,
// and spaces.
func Duration(text string) (time.Duration, error) { return duration(text, "100ms, 5s or 1h30m", "s") }

// LongDuration is [Duration] for values that are usually hours or days. Its errors do not advise seconds.
func LongDuration(text string) (time.Duration, error) { return duration(text, "12h, 7d or 2w", "d") }

func duration(text, examples, usualUnit string) (time.Duration, error) {
	want := "it must be a duration such as " + examples
	text = trim(text)
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	if _, err := strconv.ParseUint(text, 10, 64); err == nil {
		return 0, fmt.Errorf("%s: add the unit, as in %s%s", want, text, usualUnit)
	}
	if capitalM().MatchString(text) && !strings.ContainsAny(text, "HS") { // 1H30M has one meaning
		return 0, fmt.Errorf("%s; %w", want, errMonthOrMinute)
	}
	var sum float64
	for rest := strings.ToLower(text); ; {
		m := durationPart().FindStringSubmatch(rest)
		switch {
		case m != nil && calendarUnit().MatchString(m[2]):
			return 0, fmt.Errorf("%s; %w", want, errCalendarUnit)
		case m == nil || unit(m[2]) == 0:
			return 0, errors.New(want)
		}
		n, _ := strconv.ParseFloat(m[1], 64) // infinite if it is too large
		if sum += n * float64(unit(m[2])); sum >= math.MaxInt64 {
			return 0, errors.New(want + ", of less than 292 years")
		}
		if rest = rest[len(m[0]):]; rest == "" {
			return time.Duration(math.Round(sum)), nil
		}
	}
}

// unit returns the length of a unit, which may be a plural, or 0 if it is unknown.
func unit(name string) time.Duration {
	if units[name] == 0 && len(name) > 2 {
		name = strings.TrimSuffix(name, "s")
	}
	return units[name]
}
