package spelling

// This file reads times that name a day, a time of day, or both.

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"
)

// dateForms returns the patterns of all forms. Forms such as 01/02/2026 are missing, because they are ambiguous.
var dateForms = sync.OnceValue(func() (forms []*regexp.Regexp) {
	const (
		weekday  = `(?:(?P<weekday>mon|tue|wed|thu|fri|sat|sun)(?:[a-z]{0,3}day)?,? )?`
		month    = `(?P<month>[a-z]{3,9})`
		named    = `(?:` + month + ` (?P<day>\d\d?)|(?P<day>\d\d?) ` + month + `),?`
		numbered = `(?:(?P<year>\d{4})[-/](?P<month>\d\d)[-/](?P<day>\d\d)|(?P<near>today|yesterday))`
		year     = ` (?P<year>(?:19|2\d)\d\d),?`
		second   = `(?P<second>\d\d(?:[.,]\d+)?)`
		clock    = `(?P<hour>\d\d?):(?P<minute>\d\d)(?::` + second + `)?(?: ?(?P<half>[ap]m))?`
		name     = `(?: ?(?P<zone>z|utc|gmt|(?-i:[A-Z]{3,5}|ChST|[A-Z]\w+(?:/[A-Z][\w+-]+){1,2})))?`
		signed   = ` ?(?:utc|gmt)?(?P<offset>[+-]\d\d:?(?:\d\d)?)(?: [+-]\d\d(?:\d\d)?)?` // Go repeats it for a zone without a name
		unsigned = ` (?P<offset>(?:0\d|1[0-4]):?(?:00|30|45))`                            // in a URL, + becomes a space
		zone     = `(?:` + signed + `|` + unsigned + `)?` + name
	)
	for _, form := range []string{
		`(?:` + weekday + numbered + `(?:t ?| ))?` + clock + zone + `(?: m=[+-][\d.]+)?`,
		weekday + numbered + `t?` + name,
		weekday + named + `(?:` + year + `)?(?: ` + clock + zone + `)?`,
		weekday + named + ` ` + clock + `(?:` + zone + year + `|` + year + zone + `)`,
		`(?P<year>\d{4})(?P<month>\d\d)(?P<day>\d\d)t(?P<hour>\d\d)(?P<minute>\d\d)` + second + `?` + zone,
	} {
		forms = append(forms, regexp.MustCompile(`(?i)^`+form+`$`))
	}
	return forms
})

// date has the parts of a text, by their names in dateForms.
type date map[string]string

// splitDate returns the parts of a text, and reports whether it has one of the forms. The month is a number.
func splitDate(text string) (date, bool) {
	for _, form := range dateForms() {
		m := form.FindStringSubmatch(text)
		if m == nil {
			continue
		}
		d := date{}
		for i, name := range form.SubexpNames() {
			d[name] = cmp.Or(d[name], m[i])
		}
		if d["month"] == "" {
			return d, true
		}
		for _, layout := range []string{"Jan", "January"} {
			if t, err := time.Parse(layout, d["month"]); err == nil {
				d["month"] = t.Format("01")
			}
		}
		return d, len(d["month"]) == 2 // "10 minutes" has the form of "10 March"
	}
	return nil, false
}

// moment returns the time that d names. Missing parts follow from now.
func (d date) moment(now time.Time) (time.Time, error) {
	z, err := findZone(d["offset"], d["zone"], now)
	if err != nil {
		return time.Time{}, err
	}
	layout, clock := d.clock()
	wall, err := time.Parse("2006-01-2 "+layout, d.day(now.In(z.location))+" "+clock)
	if err != nil {
		return time.Time{}, errors.New("that date or time of day does not exist")
	}
	if d["weekday"] != "" && !strings.EqualFold(d["weekday"], wall.Format("Mon")) {
		return time.Time{}, fmt.Errorf("%s is a %s: correct the date or the weekday", wall.Format(time.DateOnly), wall.Weekday())
	}
	return z.moment(wall)
}

// day returns the year, month and day. A missing year is the one that puts the month nearest to now.
func (d date) day(now time.Time) string {
	switch {
	case strings.EqualFold(d["near"], "yesterday"):
		return now.AddDate(0, 0, -1).Format(time.DateOnly)
	case d["day"] == "":
		return now.Format(time.DateOnly)
	}
	month, _ := strconv.Atoi(d["month"]) // splitDate has checked it
	nearest := now.Year() + (int(now.Month())-month)/7
	return cmp.Or(d["year"], strconv.Itoa(nearest)) + "-" + d["month"] + "-" + d["day"]
}

// clock returns the time of day with its layout.
func (d date) clock() (layout, text string) {
	text = cmp.Or(d["hour"], "00") + ":" + cmp.Or(d["minute"], "00") + ":" + cmp.Or(d["second"], "00")
	if d["half"] != "" {
		return "3:04:05PM", text + strings.ToUpper(d["half"])
	}
	return time.TimeOnly, text
}
