//go:build !unix

package cli

import "syscall"

// crashSignals is empty, because Windows has only the signals that function main handles.
var crashSignals []syscall.Signal
