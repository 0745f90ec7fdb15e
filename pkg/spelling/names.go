package spelling

import (
	"strings"
	"unicode"
)

// Resembles reports whether a text is a name with at most one typing error, or two in a long name. Case and
// punctuation do not count.
func Resembles(text, name string) bool {
	const long = 13
	text, name = letters(text), letters(name)
	if len(name) >= long {
		return withinEdits(text, name, 2)
	}
	return withinEdits(text, name, 1)
}

// letters returns the letters and digits of a text, in lower case.
func letters(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, text)
}

// withinEdits reports whether n edits turn a into b. An edit adds, removes or replaces a byte, or swaps two neighbors.
func withinEdits(a, b string, n int) bool {
	for a != "" && b != "" && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	if a == "" || b == "" || n == 0 {
		return len(a)+len(b) <= n
	}
	swapped := len(a) > 1 && len(b) > 1 && a[0] == b[1] && a[1] == b[0]
	return withinEdits(a[1:], b, n-1) || withinEdits(a, b[1:], n-1) || withinEdits(a[1:], b[1:], n-1) ||
		swapped && withinEdits(a[2:], b[2:], n-1)
}

// Repeated returns the warning for a flag whose repetition drops a value. It omits the values, which may be passwords.
func Repeated(flag string) string {
	return "--" + flag + " is repeated, and only its last value counts"
}
