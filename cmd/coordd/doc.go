// Command coordd is both the server and the command-line client.
//
//	coordd [flags]          runs a member, with etcd's flags (see package embed)
//	coordd cluster          runs three members on loopback, and causes faults (see package local)
//	coordd get, put, …      are the client (see package ctl)
//	coordd completion       prints a completion script for a shell
//	coordd version, sample-config, help
//
// The first argument is the name of a sub-command, which only flags of the connection may precede.
// Without a sub-command, the program is the server. Under the names etcd, etcdctl and etcdutl, for
// example through a symbolic link, the program has the commands and flags of that program only.
//
// # Structure
//
// Function main handles what concerns the process. The first SIGINT, SIGTERM or SIGHUP ends a context, and the second
// one ends the process at once. Package cli ends a command that blocks, and removes temporary copies of data before any
// abrupt end. Function run does everything else. Its arguments include the environment and the output streams, so tests
// can call it. tracing.go exports the traces of the server.
//
// One goroutine sends the messages to systemd. A member is ready when it serves clients, so one that
// is quarantined stays "activating". Each new status extends TimeoutStartSec to five minutes.
//
// The files of a member's settings may have a byte order mark, UTF-16 or Windows line ends, and may be pipes.
//
// # Help
//
// --help is one screen, and --help-all adds all flags of a member. Under the name etcd, --help has them, too. The help
// of a sub-command has only its own flags, and refers to "coordd help connection" for the shared ones.
//
// # Terminals
//
// On a terminal, --version names coordd first, and the log is plain text unless a format was chosen. Other outputs,
// and all under the name etcd, keep the form that tools parse.
//
// # Exit codes of the server
//
// The exit code is 0 after --help and --version, 2 for incorrect flags, and 1 for all other errors.
// An error is one line on the standard error, which says what to do. After a signal, the server
// closes its member and then dies by that signal, so that the parent process sees the cause. If the
// signal cannot kill the process because it was started with the signal ignored, the exit code is
// 128 plus the number of the signal.
//
// # Garbage collection
//
// The server collects small heaps under load less often than Go does by default, and not while it loads a
// saved index, see gc.go. Setting GOGC or GOMEMLIMIT in the environment disables that. It also
// follows the memory limit of its cgroup, see memory.go.
//
// # Memory
//
// A member notices a new limit of its cgroup within two seconds. The limit also covers the page cache, and is shared
// like this:
//
//   - Go's heap gets 85 %, or as little as 60 % of a small limit, unless GOMEMLIMIT is set.
//   - Writes in progress get one sixteenth. Further writes wait for up to 10 s, or fail with "too many requests".
//   - All responses get one fifth, while --max-all-response-bytes has its default. They count until their clients have
//     read them.
//   - One large range gets 30 %, or the limit minus 768 MiB if that is more.
//   - The bodies of HTTP requests, and the console, get one eighth each.
package main
