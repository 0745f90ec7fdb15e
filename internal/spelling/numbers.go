// Package spelling reads numbers, durations, paths and endpoints as people type them. The member, the proxies and the
// commands share it, so that a value means the same for all of them.
//
// A text with one sensible meaning is accepted. An ambiguous one is refused, and the error names the cause and a
// spelling that works. The errors do not name the flag, and mostly not the text: callers add both.
package spelling

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// trim removes white space and invisible characters around a text, such as the line end of Windows.
func trim(text string) string {
	return strings.TrimFunc(text, func(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) })
}

var (
	leadingZero = regexp.MustCompile(`^[+-]?0+([89]|[1-9]\d+)$`) // other numbers with a zero are equal in both bases
	grouped     = regexp.MustCompile(`^[+-]?\d{1,3}([,.'’\p{Zs}]\d{2,3})+$`)
	exponent    = regexp.MustCompile(`^[+-]?\d+([.,]\d+)?[eE][+-]?\d+$`)
)

// Octal returns a warning if a leading zero changes the value of a number that Go's flags accept, and otherwise "".
func Octal(text string) string {
	n, err := strconv.ParseInt(text, 0, 64)
	if err != nil || !leadingZero.MatchString(text) {
		return ""
	}
	return fmt.Sprintf("%s is octal because of its leading zero, and means %d", text, n)
}

// Int returns a whole number. It may have a prefix such as 0x, and underscores.
func Int(text string) (int64, error) {
	const want = "it must be a whole number"
	text = trim(text)
	n, err := strconv.ParseInt(text, 0, 64)
	switch {
	case leadingZero.MatchString(text):
		return 0, errors.New(want + " without a leading zero, which could mean octal")
	case err == nil:
		return n, nil
	case errors.Is(err, strconv.ErrRange):
		return 0, fmt.Errorf("%s of at most %d", want, int64(math.MaxInt64))
	case grouped.MatchString(text):
		return 0, errors.New(want + " without a fraction or separators, such as 10000")
	case exponent.MatchString(text):
		return 0, errors.New(want + " with all its digits: a program may have rounded this one")
	}
	return 0, errors.New(want)
}

var size = regexp.MustCompile(`^(\d+(?:\.\d+)?)\p{Zs}*([KMGT])?(I)?(B)?$`)

// byteCount returns a number of bytes. It may have a unit such as MB, MiB or Mi.
func byteCount(text string) (int64, error) {
	m := size.FindStringSubmatch(strings.ToUpper(trim(text)))
	if m == nil || m[2] == "" && (m[3] != "" || m[4] == "") {
		return orUnit(text, "of bytes, or a size such as 8GiB")
	}
	number, prefix, base := m[1], m[2], int64(1000)
	switch {
	case m[3] != "":
		base = 1024
	case m[4] == "":
		return 0, fmt.Errorf("the unit %[1]s is ambiguous: write %[1]siB (powers of 1024) or %[1]sB (of 1000)", prefix)
	}
	n, _ := new(big.Rat).SetString(number) // the pattern has checked it
	for range strings.IndexAny("KMGT", prefix) + 1 {
		n.Mul(n, big.NewRat(base, 1))
	}
	if !n.IsInt() || !n.Num().IsInt64() {
		return 0, errors.New("it must be a whole number of bytes below 8 EiB")
	}
	return n.Num().Int64(), nil
}

// byteRate is byteCount for bytes per second, which may end in B/s. A small b there would mean bits.
func byteRate(text string) (int64, error) {
	if amount, ok := strings.CutSuffix(trim(text), "B/s"); ok {
		text = amount + "B"
	}
	return byteCount(text)
}

// orUnit is Int for a number that could also have had a unit, as hint says.
func orUnit(text, hint string) (int64, error) {
	n, err := Int(text)
	if err != nil && strings.ContainsFunc(text, unicode.IsLetter) && !exponent.MatchString(text) {
		err = errors.New("it must be a whole number " + hint)
	}
	return n, err
}

// Seconds returns a number of seconds. It may be written as a duration.
func Seconds(text string) (int64, error) { return count(text, time.Second, "seconds") }

// Milliseconds returns a number of milliseconds. It may be written as a duration.
func Milliseconds(text string) (int64, error) { return count(text, time.Millisecond, "milliseconds") }

func count(text string, unit time.Duration, name string) (int64, error) {
	if d, err := Duration(text); err == nil && d%unit == 0 {
		return int64(d / unit), nil
	}
	return orUnit(text, "of "+name+", or a duration such as 5s")
}

// Number returns the function that reads the whole number of a flag. The end of the name shows the unit.
func Number(flag string) func(string) (int64, error) {
	switch flag[strings.LastIndexByte(flag, '-')+1:] {
	case "bytes":
		return byteCount
	case "ttl":
		return Seconds
	}
	switch flag {
	case "key-size", "value-size":
		return byteCount
	case "max-snapshot-rate", "max-client-request-rate": // other rates count no bytes
		return byteRate
	}
	return Int
}

var (
	timePart  = regexp.MustCompile(`^(\d+(?:\.\d+)?)\p{Zs}*([a-z]+)\p{Zs}*`)
	timeUnits = map[string]time.Duration{
		"ms": time.Millisecond,
		"s":  time.Second, "sec": time.Second, "secs": time.Second, "second": time.Second, "seconds": time.Second,
		"m": time.Minute, "min": time.Minute, "mins": time.Minute, "minute": time.Minute, "minutes": time.Minute,
		"h": time.Hour, "hour": time.Hour, "hours": time.Hour,
		"d": 24 * time.Hour, "day": 24 * time.Hour, "days": 24 * time.Hour,
	}
)

// Duration returns a duration. Beside the forms of [time.ParseDuration], it accepts days, words such as min, and
// spaces.
func Duration(text string) (time.Duration, error) {
	const want = "it must be a duration such as 100ms, 5s or 1h30m"
	text = trim(text)
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	if _, err := strconv.ParseUint(text, 10, 64); err == nil {
		return 0, fmt.Errorf("%s: add the unit, as in %ss", want, text)
	}
	var sum float64
	for rest := text; ; {
		m := timePart.FindStringSubmatch(rest)
		if m == nil || timeUnits[m[2]] == 0 {
			return 0, errors.New(want)
		}
		n, _ := strconv.ParseFloat(m[1], 64) // infinite if it is too large
		if sum += n * float64(timeUnits[m[2]]); sum >= math.MaxInt64 {
			return 0, errors.New(want + ", of less than 292 years")
		}
		if rest = rest[len(m[0]):]; rest == "" {
			return time.Duration(math.Round(sum)), nil
		}
	}
}
