//go:build unix

package cli

import (
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// crashSignals are the signals after which Go prints its stacks and exits. A real fault never reaches a channel.
var crashSignals = named("SIGQUIT SIGABRT SIGILL SIGTRAP SIGSYS SIGBUS SIGFPE SIGSEGV SIGSTKFLT SIGEMT")

// named returns those of the signals that this system has.
func named(names string) (all []syscall.Signal) {
	for name := range strings.FieldsSeq(names) {
		all = append(all, unix.SignalNum(name))
	}
	return slices.DeleteFunc(all, func(s syscall.Signal) bool { return s == 0 })
}
