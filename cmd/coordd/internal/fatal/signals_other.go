//go:build !unix

package fatal

import "syscall"

// crashSignals is empty, because Windows has only the signals that function main handles.
var crashSignals []syscall.Signal
