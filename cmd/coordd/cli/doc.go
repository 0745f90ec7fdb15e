// Package cli has what the commands of coordd share: their arguments, output, errors and handling of signals.
//
// This package is not a supported API: programs should use client or embed.
//
// Its parts are:
//
//   - Flags and arguments are read as people type them (flags*.go, arguments.go, program.go).
//   - A [Printer] prints the [View] of a result in the format of --write-out (output*.go).
//   - [Input] reads the standard input, [ReadHidden] reads a password, and [Progress], [Note] and [Warn] write to the
//     standard error (terminal_*.go).
//   - [BeginWait] tells the user what a command waits for (waiting.go).
//   - An [Error] has an exit code, and [Advise] adds the next step (errors.go).
//   - [InterruptibleWriter] and [WithInterruptLimit] make sure that a signal ends a command (interrupt*.go).
//   - [WatchFatal] and [Cleanup] remove temporary copies of data before an abrupt end (fatal*.go).
package cli
