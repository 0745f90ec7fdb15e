// Package ctl has the sub-commands of coordd that use a running cluster: get, put, del, txn, watch,
// compaction, lease, member, endpoint, alarm, move-leader, defrag, snapshot, lock, elect, make-mirror, bench,
// auth, user and role. Others use only files: hashkv, check data, and a part of snapshot. They accept the flags and
// environment variables of etcdctl and etcdutl, and print the same output, so that scripts for these keep working.
// The commands history, revert and locks exist only in coordd.
// The commands status, doctor and top show what a cluster does. Package doctor draws their conclusions.
//
// The program adds the result of [Commands] to its root command. It executes that command with a
// context that ends at SIGINT, SIGTERM or SIGHUP. It passes the error to [Report], which prints it
// and returns the exit code.
//
// # How a command works
//
// Each command creates a client and sends one request, which must finish within --command-timeout.
// The commands watch, lease keep-alive, lock, elect, snapshot save and make-mirror have no such
// limit and can be interrupted. For history, revert and locks, it applies to each response.
// The command passes the response to a printer as a view, which has
// one form for each format of --write-out. If the view lacks the form, the exit code is 4. All
// output goes to the writers of the command, never directly to the standard output of the process.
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
//	128  the arguments are incorrect
//
// With a command, lock returns the exit code of that command. With --try, --timeout or --exit-codes, it
// has three codes of its own (lockwait.go).
package ctl
