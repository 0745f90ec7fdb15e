// Package job runs a command so that none of its processes outlives the holder of a lock.
//
// A job is a command with all its descendants, whatever their process group. A descendant that has started a session
// (setsid) is a daemon, and does not belong to the job. Three processes work together on Unix:
//
//   - The holder calls [Run].
//   - The guard is a second process of the holder's program. It starts the command and, on Linux, adopts its orphans.
//     It has no other children, so ancestry separates the job from bystanders. It moves to a session of its own, where
//     signals for the groups of the holder and the command miss it.
//   - The anchor is a shell that leads the command's process group, and kills that group when the holder dies. That
//     covers most jobs if the guard is killed, too.
//
// If the input is a terminal, there is no anchor, and the command stays in the holder's group. Only one group can read
// from a terminal, and the other programs of a pipeline may need it. The command then decides what ^C and ^\ mean.
//
// A socket connects the holder with the guard. A byte from the holder asks the job to end. The end of the stream kills
// the job, so the holder's death has the same effect as a lost lock. The guard answers with one [Result].
//
// One goroutine of the guard both reaps and reads the process table. So a child that forks and exits during a reading
// remains visible as a zombie, and the job cannot seem to have ended.
//
// Other programs that include the command lock do not call [Guard], and without /proc a program cannot find itself.
// The holder then does the guard's work, but adopts no orphans, and leaves only the anchor behind when it dies.
package job

import (
	"syscall"
	"time"
)

// Limits are the times that a job has for ending.
type Limits struct {
	Linger time.Duration // from the end of the command until its other processes are asked to end
	Stop   time.Duration // from that request until they are killed
	Kill   time.Duration // from the kill until survivors are reported
}

// Result describes the end of a job.
type Result struct {
	Code   int            // of the command, as a shell reports it
	Signal syscall.Signal // that has ended the command, or 0
	Asked  bool           // the job was interrupted
	Spared bool           // the command was ended, but its daemons still run
	Killed bool           // the command still ran when the job was killed
	Cut    bool           // processes that the command left behind could not finish
	Doubt  string         // why processes may still run; empty if all have ended
}
