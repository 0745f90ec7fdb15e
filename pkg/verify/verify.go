// Package verify checks invariants of the program with assertions.
//
// This package is not a supported API: programs should use client or embed.
//
// There are two kinds of checks. [Assert] is for cheap conditions. It is always on, since a store
// with a broken invariant must stop before it writes. [Level.Expensive] is for checks that read
// much data, such as comparing an index with the rows it was built from. They run only if the
// environment variable COORDD_VERIFY is set to all (see [FromEnv]), as it is in CI.
//
// A failed check panics, so checks are only for errors in the program. Invalid data from a user, a
// member or a disk must lead to an error instead.
//
// The program calls FromEnv once, when it starts, and passes the level to the packages that have
// expensive checks.
package verify

import "fmt"

// env is the name of the environment variable that [FromEnv] reads.
const env = "COORDD_VERIFY"

// Level is the set of checks that run. The zero value is Cheap.
type Level uint8

const (
	// Cheap runs only the checks of Assert.
	Cheap Level = iota
	// All also runs the expensive checks.
	All
)

// FromEnv returns the level that the environment variable COORDD_VERIFY sets: [Cheap] for "cheap"
// or if it is not set, and [All] for "all". For any other value it returns Cheap and an error. It
// reads the variable with getenv, usually os.Getenv.
func FromEnv(getenv func(string) string) (Level, error) {
	switch v := getenv(env); v {
	case "", "cheap":
		return Cheap, nil
	case "all":
		return All, nil
	default:
		return Cheap, fmt.Errorf("verify: %s=%q: want %q, or %q to switch on expensive checks", env, v, "cheap", "all")
	}
}

// Expensive calls check if the level is All. The function check must panic if the invariant is
// broken, usually by calling Assert.
func (l Level) Expensive(check func()) {
	if l >= All {
		check()
	}
}

// Assert panics if cond is false. It formats the message as fmt.Sprintf does. The message should
// contain the values that broke the invariant. The arguments are evaluated on every call, so they
// must be cheap on hot paths.
func Assert(cond bool, format string, args ...any) {
	if !cond {
		panic("broken invariant: " + fmt.Sprintf(format, args...))
	}
}
