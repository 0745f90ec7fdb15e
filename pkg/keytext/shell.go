package keytext

// This file is the only place that quotes for shells. Every name, key, path or URL in a command that the product
// suggests goes through Command, or through one of the functions that call it.

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"unicode"
)

// Command returns a command line, or a part of one, from which a shell gets the given words. Ordinary words stay as
// they are, and other printable words are quoted for POSIX shells and fish.
//
// A word with characters that are not printable has the form $'...', which bash, zsh and the shells of POSIX.1-2024
// accept. Other shells run no part of it. No program can get a NUL byte in an argument, so a word with that byte makes
// the shell refuse the command.
//
// The value of a flag may begin with a dash. For a positional argument, use [Operands].
func Command(words ...string) string {
	quoted := make([]string, len(words))
	for i, w := range words {
		quoted[i] = shellWord(w)
	}
	return strings.Join(quoted, " ")
}

// Operands is [Command] for the positional arguments at the end of a command, after all its flags. If one of them
// begins with a dash, Operands puts -- before them.
func Operands(words ...string) string {
	if slices.ContainsFunc(words, func(w string) bool { return strings.HasPrefix(w, "-") }) {
		return "-- " + Command(words...)
	}
	return Command(words...)
}

// WithFlags is [Operands] for one argument and the last flags. The flags follow the argument, unless it begins with a
// dash.
func WithFlags(operand string, flags ...string) string {
	if strings.HasPrefix(operand, "-") {
		return Command(slices.Concat(flags, []string{"--", operand})...)
	}
	return Command(slices.Concat([]string{operand}, flags)...)
}

// Variable returns the line NAME="value" for a shell or an environment file. A value for which double quotes are not
// enough is quoted by [Command].
func Variable(name, value string) string {
	if Printable(value) != value || strings.Contains(value, "!") { // an interactive shell expands ! in double quotes
		return name + "=" + Command(value)
	}
	return name + `="` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "$", `\$`, "`", "\\`").Replace(value) + `"`
}

// refuseNUL is an expansion that fails. With \000, the shell would cut the word, and the command would act on another
// name.
const refuseNUL = `"${NUL?an argument cannot contain this byte}"`

// shellWord returns s as one word for a shell.
func shellWord(s string) string {
	special := func(r rune) bool {
		return !strings.ContainsRune("/._-+:@%,=", r) && !unicode.IsLetter(r) && !unicode.IsDigit(r)
	}
	switch {
	case s != "" && s[0] != '=' && s[0] != '%' && !strings.ContainsFunc(s, special): // zsh expands =name, and fish %self
		return s
	case Printable(s) == s:
		return SingleQuoted(s)
	}
	var b strings.Builder
	for _, c := range []byte(s) {
		switch {
		case c == 0:
			b.WriteString("'" + refuseNUL + "$'")
		case c < ' ' || c > '~' || c == '\'' || c == '\\':
			fmt.Fprintf(&b, `\%03o`, c) // unlike \x, this has a fixed length in all shells
		default:
			b.WriteByte(c)
		}
	}
	return "$'" + b.String() + "'"
}

// SingleQuoted returns s in single quotes. Unlike [Command], it is for scripts: line breaks and other characters that
// are not printable stay as they are, so each POSIX shell reads the word. s must have no NUL byte.
func SingleQuoted(s string) string {
	// Within the quotes, fish takes \\ and \' for escapes, so the first backslash of such a pair goes outside them.
	// Windows has no fish, but paths such as \\host\share.
	var b strings.Builder
	for i, c := range []byte(s) {
		escapes := c == '\\' && (i+1 == len(s) || s[i+1] == '\\' || s[i+1] == '\'')
		if c == '\'' || escapes && runtime.GOOS != "windows" {
			fmt.Fprintf(&b, `'\%c'`, c)
		} else {
			b.WriteByte(c)
		}
	}
	return "'" + b.String() + "'"
}
