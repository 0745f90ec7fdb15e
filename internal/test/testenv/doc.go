// Package testenv adapts tests to the run and the machine on which they execute. docs/testing.md lists the runs.
//
// Its parts are:
//
//   - [SkipLong] marks the tests that quick runs leave out (long.go).
//   - [Race] and [SkipSequential] adapt tests to the race detector (race*.go).
//   - [SeedOr] and [SeedsUntil] provide the seeds of random tests (seed*.go).
//   - [Etcd], [Helm] and others find the programs that tests run (programs.go).
//   - [InsideMountNamespace] runs tests that mount file systems (mount.go).
package testenv
