// Package clock measures time, and lets goroutines wait for work or for a retry.
//
// This package is not a supported API: programs should use client or embed.
//
// Its parts are:
//
//   - [Clock] is a monotonic clock that keeps running while the machine is suspended.
//   - [Wake] and [SleepOrWake] wake a goroutine that waits for work (wakeup.go). wakeup_ticker.go has [Signal] and
//     [Ticker].
//   - [Backoff] waits between the retries of an operation that fails (backoff.go).
//
// # Suspended machines
//
// Go's monotonic clock stands still during a suspend on Linux and macOS. A member that trusted it would take
// an old confirmation for a fresh one after the machine wakes up. A [Clock] adds the time that the
// machine was suspended, as far as the system reports it; elsewhere it equals Go's monotonic clock.
//
// A Clock follows the virtual time of testing/synctest if it is made inside of a bubble.
package clock
