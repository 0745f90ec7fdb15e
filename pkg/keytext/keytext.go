// Package keytext turns names, keys and values into text for a terminal or a shell.
//
// This package is not a supported API: programs should use client or embed.
//
// Keys and values are arbitrary bytes, which any client may have written. The results of this package contain only
// printable characters and spaces: no escape sequence, no line break, and no character that changes the direction of
// the text. Only the line breaks of a format or of a [Layout] stay. So an error of several lines needs [Errorf]. Hints
// and advice are layouts, so the names in them must be quoted. No other package quotes for shells.
//
// [Printable] is the rule for names. Commands rarely call it: their printers and errors use [Sprintf] and [ErrorText].
package keytext

import (
	"strconv"
	"strings"
)

// Key returns a key as one word. A key with spaces, quotes, backslashes or characters that are not
// printable is quoted as in Go.
func Key(key []byte) string {
	s := string(key)
	if s == "" || strings.ContainsAny(s, ` "\`) || Value(s) != s {
		return strconv.Quote(s)
	}
	return s
}
