// Package spelling reads numbers, times, paths and endpoints as people type them. The member, the proxies and the
// commands share it, so that a value means the same for all of them.
//
// This package is not a supported API: programs should use client or embed.
//
// A text with one sensible meaning is accepted. An ambiguous one is refused, and the error names the cause and a
// spelling that works. The errors do not name the flag, and mostly not the text: callers add both.
package spelling

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/coordd/coordd/pkg/lazy"
)

// trim removes white space and invisible characters around a text, such as the line end of Windows.
func trim(text string) string {
	return strings.TrimFunc(text, func(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) })
}

var (
	// leadingZero matches the numbers that mean something else in octal than in decimal.
	leadingZero = lazy.Regexp(`^[+-]?0[0_]*([89]|[1-9][\d_]+)$`)
	grouped     = lazy.Regexp(`^[+-]?\d{1,3}([,.'’\p{Zs}]\d{2,3})+$`)
	exponent    = lazy.Regexp(`^[+-]?\d+([.,]\d+)?[eE][+-]?\d+$`)
)

// Int returns a whole number. It may have a prefix such as 0x, and underscores.
func Int(text string) (int64, error) {
	const want = "it must be a whole number"
	text = trim(text)
	n, err := strconv.ParseInt(text, 0, 64)
	switch {
	case leadingZero().MatchString(text):
		return 0, errors.New(want + " without a leading zero, which could mean octal")
	case err == nil:
		return n, nil
	case errors.Is(err, strconv.ErrRange):
		return 0, fmt.Errorf("%s of at most %d", want, int64(math.MaxInt64))
	case grouped().MatchString(text):
		return 0, errors.New(want + " without a fraction or separators, such as 10000")
	case exponent().MatchString(text):
		return 0, errors.New(want + " with all its digits: a program may have rounded this one")
	}
	return 0, errors.New(want)
}

var size = lazy.Regexp(`^(\d+(?:\.\d+)?)\p{Zs}*([KMGTPE])?(I)?(B)?$`)

// byteCount returns a number of bytes. It may have a unit such as MB, MiB or Mi. Sizes are printed rounded, so
// a fraction of a byte is dropped.
func byteCount(text string) (int64, error) {
	m := size().FindStringSubmatch(strings.ToUpper(trim(text)))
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
	for range strings.IndexAny("KMGTPE", prefix) + 1 {
		n.Mul(n, big.NewRat(base, 1))
	}
	whole := new(big.Int).Quo(n.Num(), n.Denom())
	if !whole.IsInt64() || !n.IsInt() && (prefix == "" || whole.Sign() == 0) { // 0 often means no limit
		return 0, errors.New("it must be a whole number of bytes below 8 EiB")
	}
	return whole.Int64(), nil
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
	if err != nil && strings.ContainsFunc(text, unicode.IsLetter) && !exponent().MatchString(text) {
		err = errors.New("it must be a whole number " + hint)
	}
	return n, err
}

// Seconds returns a number of seconds. It may be written as a duration.
func Seconds(text string) (int64, error) { return count(text, time.Second, "seconds", "5s") }

// Milliseconds returns a number of milliseconds. It may be written as a duration.
func Milliseconds(text string) (int64, error) {
	return count(text, time.Millisecond, "milliseconds", "5s")
}

func days(text string) (int64, error) { return count(text, day, "days", "2w") }

func count(text string, unit time.Duration, name, example string) (int64, error) {
	if d, err := Duration(text); err == nil && d%unit == 0 {
		return int64(d / unit), nil
	}
	return orUnit(text, "of "+name+", or a duration such as "+example)
}

// Number returns the function that reads the whole number of a flag. The end of the name shows the unit.
func Number(flag string) func(string) (int64, error) {
	switch flag[strings.LastIndexByte(flag, '-')+1:] {
	case "bytes":
		return byteCount
	case "ttl":
		return Seconds
	case "maxage":
		return days
	}
	switch flag {
	case "key-size", "value-size":
		return byteCount
	case "max-snapshot-rate", "max-client-request-rate": // other rates count no bytes
		return byteRate
	}
	return Int
}
