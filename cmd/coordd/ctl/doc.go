// Package ctl implements the etcdctl-compatible CLI, whose sub-commands use a running cluster. They are get, put, del,
// txn, watch, compaction, lease, member, endpoint, alarm, move-leader, defrag, snapshot, lock, elect, make-mirror,
// bench, auth, user and role. Package offline has those that use only files, such as hashkv. They accept the flags and
// environment variables of etcdctl and etcdutl, and print the same output, so that scripts for these keep working. The
// commands history, revert and locks exist only in coordd. The commands status, doctor and top show what a cluster
// does. Package doctor draws their conclusions.
//
// This package is not a supported API: programs should use client or embed.
//
// The program adds the result of [Commands] to its root command. It executes that command with a
// context that ends at SIGINT, SIGTERM or SIGHUP. It passes the error to [Report], which prints it
// and returns the exit code.
//
// # Parts
//
// Besides the files of the commands, there are these parts:
//
//   - ops_*.go turn the flags of get, put and del, and the script of txn, into operations on keys.
//   - ls_listing.go reads the entries of ls.
//   - lockview_*.go print locks, periodic jobs and groups.
//   - frozen.go serves a data file as a read-only cluster, for backup open.
//
// # How a command works
//
// Each command creates a client and sends one request, which must finish within --command-timeout.
// The commands watch, lease keep-alive, lock, elect, run, snapshot save, render and make-mirror have no such
// limit and can be interrupted. For history, revert, locks, ls, dump and load, it applies to each response.
// The command passes the response to a printer as a view, which has
// one form for each format of --write-out. If the view lacks the form, the exit code is 4. All
// output goes to the writers of the command, never directly to the standard output of the process.
//
// No command waits for a round trip for each object. Where the API reads only one role, user, lease or range at a time,
// package fanout keeps many calls in flight. In tenant, user get and credentials, the default of --command-timeout
// applies to each call (calls.go). TestRoundTrips has a limit for each command.
//
// # Input
//
// --user splits at the first colon, unless --password is set. TLS files may be pipes. Passwords and the input of txn
// and watch -i may have a byte order mark, UTF-16 or Windows line ends. put stores its input byte for byte.
//
// These inputs are errors, because etcdctl would do something unintended:
//
//   - in txn, typographic quotes or invisible characters outside straight quotes, text directly after a closing quote,
//     and operations or conditions after its third part;
//   - a flag for a number that etcdctl would read as octal;
//   - a flag with a typographic dash, which del would take for the end of a range;
//   - in user add, a carriage return, a byte order mark, or a password beside --no-password;
//   - snapshot save onto the data file of a member, make-mirror into its own source, and --command-timeout 0.
//
// A decimal id that jq or JavaScript may have rounded is an error, too.
//
// Under the name etcdctl, flags may precede the command, and an unknown flag has the exit code 1. Advice after an
// error then appears only on a terminal.
//
// # Times
//
// Package spelling reads times. A period includes its last second, and can have a second more at each end. If it begins
// on the day that --until names, it lasts to the end of that day. get selects the keys whose last change is in it.
//
// A time before the last compaction, the last restore or format level 4 is an error, which names the oldest time. Only
// history --since lists what is left. A time that a jump of a clock made ambiguous is an error until that is compacted.
//
// A time such as "10m ago" counts from the clock of this machine. If that differs from the leader's by more than a
// minute, compaction warns and takes the earlier of the two times, so it deletes less. revert only warns, and with
// --from-backup it does not compare the clocks (leaderclock.go).
//
// # Exit codes
//
//	0    success; also when an interrupt ends lock or elect while they hold the lock or the leadership
//	1    the request failed
//	2    status has found a degraded cluster
//	3    the input is invalid
//	4    the format or feature is not supported
//	5    the server has ended a watch
//	6    a file or a pipe failed
//	7    a condition of txn --fail is false
//	128  the arguments are incorrect
//
// With a command, lock, elect and run return the exit code of that command. With --try, --timeout or --exit-codes, lock
// and elect have three codes of their own (lockwait.go).
//
// After a signal, a command releases its lock or deletes the keys of its benchmark before it ends.
package ctl
