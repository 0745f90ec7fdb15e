// Package lazy compiles regular expressions at their first use.
//
// This package is not a supported API: programs should use client or embed.
//
// Each command of the CLI runs the initializers of all packages, but uses hardly any of their regular expressions.
package lazy

import (
	"os"
	"regexp"
	"strings"
	"sync"
)

// inTest reports whether this program was built by go test. Unlike testing.Testing, it adds no package to the program.
var inTest = len(os.Args) > 0 && strings.HasSuffix(os.Args[0], ".test")

// Regexp returns a function that returns the compiled pattern, or panics if that is invalid. In a test, Regexp itself
// panics, so that an invalid pattern is found even if no test uses it.
func Regexp(pattern string) func() *regexp.Regexp {
	compiled := sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(pattern) })
	if inTest {
		compiled()
	}
	return compiled
}
