package spelling

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// TimeLayout is the form in which times are shown. [Time] reads it.
const TimeLayout = "2006-01-02 15:04:05 -07:00"

var errTime = errors.New(`it must be a time such as "2026-12-26 14:05", "14:05", "2026-12-26T14:05:00Z" or "10m ago"`)

var (
	clockTime = regexp.MustCompile(`^(?:(\d{4}-\d\d-\d\d|today|yesterday)(?:[t ] *|$))?` + // the day
		`(?:(\d\d?:\d\d)(:\d\d(?:[.,]\d+)?)?)?` + // the time of day
		`(?: *(z|utc|gmt)|(?: *([+-])| )(\d\d):?(\d\d)?)?$`) // the zone; in a URL, + becomes a space
	amount = regexp.MustCompile(`^(\d+(?:\.\d+)?) *([a-z]+) *`)
	units  = map[string]time.Duration{
		"s": time.Second, "sec": time.Second, "second": time.Second, "m": time.Minute, "min": time.Minute, "minute": time.Minute,
		"h": time.Hour, "hr": time.Hour, "hour": time.Hour, "d": 24 * time.Hour, "day": 24 * time.Hour,
		"w": 7 * 24 * time.Hour, "week": 7 * 24 * time.Hour,
	}
)

// Time returns a moment. Without a zone, it is in that of now. Without a date, it is on the day of now. A duration
// counts back from now, with or without "ago".
func Time(text string, now time.Time) (time.Time, error) {
	text = strings.ToLower(trim(text))
	if text == "now" {
		return now, nil
	}
	if d, ok := ago(text); ok {
		return now.Add(-d), nil
	}
	m := clockTime.FindStringSubmatch(text)
	if m == nil || m[2] == "" && (m[1] == "" || m[6] != "") {
		if _, err := strconv.Atoi(text); err == nil {
			return time.Time{}, fmt.Errorf("%w; a number could be a revision or a duration", errTime)
		}
		return time.Time{}, errTime
	}
	day, clock, seconds, zone := m[1], m[2], m[3], now.Location()
	switch {
	case m[4] != "":
		zone = time.UTC
	case m[6] != "":
		if m[5] == "" && m[7] == "" { // "14:05 30"
			return time.Time{}, errTime
		}
		offset, err := time.Parse("-0700", cmp.Or(m[5], "+")+m[6]+cmp.Or(m[7], "00"))
		if err != nil {
			return time.Time{}, errors.New("its zone does not exist")
		}
		_, east := offset.Zone()
		zone = time.FixedZone("", east)
	}
	switch day {
	case "", "today":
		day = now.In(zone).Format(time.DateOnly)
	case "yesterday":
		day = now.In(zone).AddDate(0, 0, -1).Format(time.DateOnly)
	}
	wall, err := time.Parse(time.DateTime, day+" "+cmp.Or(clock, "00:00")+cmp.Or(seconds, ":00"))
	if err != nil {
		return time.Time{}, errors.New("that date or time of day does not exist")
	}
	return inZone(wall, zone)
}

// ago returns the duration in a text such as "1h30m" or "2 days ago".
func ago(text string) (d time.Duration, ok bool) {
	text = strings.TrimPrefix(strings.TrimSuffix(text, "ago"), "-")
	for text != "" {
		m := amount.FindStringSubmatch(text)
		if m == nil {
			return 0, false
		}
		unit, known := units[m[2]]
		if !known && len(m[2]) > 2 { // "ms" is no plural
			unit, known = units[strings.TrimSuffix(m[2], "s")]
		}
		n, _ := strconv.ParseFloat(m[1], 64) // infinite if it is too large
		if !known || float64(d)+n*float64(unit) > 1<<62 {
			return 0, false
		}
		d, text, ok = d+time.Duration(n*float64(unit)), text[len(m[0]):], true
	}
	return d, ok
}

// inZone returns the moment at which the clocks of a zone showed what wall shows in UTC.
func inZone(wall time.Time, zone *time.Location) (time.Time, error) {
	var found []time.Time
	for _, near := range []time.Duration{-24 * time.Hour, 24 * time.Hour} {
		_, offset := wall.Add(near).In(zone).Zone()
		t := wall.Add(-time.Duration(offset) * time.Second).In(zone)
		if _, actual := t.Zone(); actual == offset && (found == nil || !t.Equal(found[0])) {
			found = append(found, t)
		}
	}
	switch len(found) {
	case 0:
		return time.Time{}, errors.New("the clocks have skipped that time, when summer time began")
	case 1:
		return found[0], nil
	}
	return time.Time{}, fmt.Errorf("that time occurs twice, because summer time ends: write %q or %q", found[0].Format(TimeLayout), found[1].Format(TimeLayout))
}

// PastTime is like [Time], but refuses the future. It permits a minute for clocks that differ.
func PastTime(text string, now time.Time) (time.Time, error) {
	t, err := Time(text, now)
	if err == nil && t.Sub(now) > time.Minute {
		return time.Time{}, fmt.Errorf("%s is in the future: check the zone, or add a date or the word yesterday", t.Format(TimeLayout))
	}
	return t, err
}
