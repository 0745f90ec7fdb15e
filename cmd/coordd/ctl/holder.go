package ctl

import (
	"fmt"
	"unicode/utf8"

	"github.com/coordd/coordd/internal/base/keytext"
	"github.com/coordd/coordd/lease"
)

// holderUsage is the help of the flag --holder.
const holderUsage = "name under which others see this process in lists of locks; by default its host and process id"

// nameFlag is the value of a flag with the name of a lease.
type nameFlag string

// Set implements [pflag.Value].
func (n *nameFlag) Set(text string) error {
	if len(text) > lease.MaxName || !utf8.ValidString(text) {
		return fmt.Errorf("it must be at most %d bytes of UTF-8", lease.MaxName)
	}
	*n = nameFlag(text)
	return nil
}

// String implements [pflag.Value].
func (n *nameFlag) String() string { return string(*n) }

// Type implements [pflag.Value].
func (*nameFlag) Type() string { return "string" }

// named returns the end of a line about a lease with a name, or "" for a lease without one.
func named(name string) string {
	if name == "" {
		return ""
	}
	return " name " + keytext.Key([]byte(name))
}
