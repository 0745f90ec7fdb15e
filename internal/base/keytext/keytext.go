// Package keytext turns keys and values into text for a terminal.
//
// Keys and values are arbitrary bytes, which any client may have written. The results of this
// package contain only printable characters and spaces. So they contain no escape sequence, no line
// break and no character that changes the direction of the text.
package keytext

import (
	"strconv"
	"strings"
	"unicode/utf8"
)

// Key returns a key as one word. A key with spaces, quotes, backslashes or characters that are not
// printable is quoted as in Go.
func Key(key []byte) string {
	s := string(key)
	if s == "" || strings.ContainsAny(s, ` "\`) || Printable(s) != s {
		return strconv.Quote(s)
	}
	return s
}

// Printable replaces the characters that are not printable, and invalid bytes, by the escapes of Go.
func Printable(s string) string {
	var b strings.Builder
	for s != "" {
		r, n := utf8.DecodeRuneInString(s)
		if strconv.IsPrint(r) && (r != utf8.RuneError || n > 1) {
			b.WriteString(s[:n])
		} else {
			b.WriteString(strings.Trim(strconv.Quote(s[:n]), `"`))
		}
		s = s[n:]
	}
	return b.String()
}
