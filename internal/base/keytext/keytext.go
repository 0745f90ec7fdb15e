// Package keytext turns keys and values into text for a terminal.
//
// Keys and values are arbitrary bytes, which any client may have written. The results of this
// package contain only printable characters and spaces. So they contain no escape sequence, no line
// break and no character that changes the direction of the text. The exception is [Quote].
package keytext

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"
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

// Command returns a command line from which a shell gets the given words. A word with characters that
// are not printable has the form $'...', which bash, zsh and the shells of POSIX.1-2024 accept.
func Command(words ...string) string {
	quoted := make([]string, len(words))
	for i, w := range words {
		quoted[i] = shellWord(w)
	}
	return strings.Join(quoted, " ")
}

// Quote returns s in single quotes, as one word for any POSIX shell. Unlike the other functions, it keeps characters
// that are not printable, so it is for an operator's own paths and URLs, and not for keys.
func Quote(s string) string {
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// shellWord returns s as one word for a shell.
func shellWord(s string) string {
	special := func(r rune) bool {
		return !strings.ContainsRune("/._-+:@%,=", r) && !unicode.IsLetter(r) && !unicode.IsDigit(r)
	}
	switch {
	case s != "" && s[0] != '=' && !strings.ContainsFunc(s, special): // zsh expands =name
		return s
	case Printable(s) == s:
		return Quote(s)
	}
	var b strings.Builder
	for _, c := range []byte(s) {
		if c < ' ' || c > '~' || c == '\'' || c == '\\' {
			fmt.Fprintf(&b, `\%03o`, c) // unlike \x, this has a fixed length in all shells
		} else {
			b.WriteByte(c)
		}
	}
	return "$'" + b.String() + "'"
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
