//go:build unix

package job

import (
	"os/exec"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// maxRounds limits the attempts to stop all processes. One that cannot be stopped may start others for ever.
const maxRounds = 20

// process is an entry of the process table.
type process struct {
	pid, parent, group, session int
	zombie                      bool
	start                       string // distinguishes processes with the same id; only on Linux

	nested bool // is below the guard of an inner lock; walk sets this
}

// tree finds and signals the processes of a job.
type tree struct {
	command       int // 0 after it was reaped
	guard, anchor int // 0 without such a process
	session       int
	ownSession    int          // the one that the command may have started, if it has got a signal; or -1
	adopts        bool         // orphans become children of the guard
	asked         map[int]bool // nil before askToEnd
}

// start starts the command. A guard then leaves its session.
func (t *tree) start(c *exec.Cmd, s setup) error {
	c.SysProcAttr = dyingWithParent()
	c.SysProcAttr.Setpgid, c.SysProcAttr.Pgid = !s.OnTerminal, s.Anchor
	if err := c.Start(); err != nil {
		return err
	}
	t.command, t.anchor, t.ownSession = c.Process.Pid, s.Anchor, -1
	t.session, _ = unix.Getsid(0) //nolint:errcheck // cannot fail for the calling process
	if t.guard != 0 {
		unix.Setsid() //nolint:errcheck // only fails for the leader of a group
	}
	return nil
}

// runs reports whether a process may be left. Children that the table does not show count as running.
func (t *tree) runs(hasChildren bool) bool {
	if t.command != 0 || t.adopts && !hasChildren {
		return hasChildren
	}
	found := false
	daemons := t.walk(func(process) { found = true })
	return found || hasChildren && !daemons
}

// walk visits the processes of the job, parents first, and reports whether it has daemons. It begins with the
// highest id and calls visit at once, so that it catches a process that keeps forking and exiting.
func (t *tree) walk(visit func(process)) (daemons bool) {
	type kind struct{ descends, detached, nested bool }
	known := map[int]kind{t.guard: {descends: true}, t.anchor: {}}
	known[0] = kind{}
	pids, read := processTable()
	var classify func(pid int) kind
	classify = func(pid int) kind {
		if k, ok := known[pid]; ok {
			return k
		}
		known[pid] = kind{}
		p := read(pid)
		parent := classify(p.parent)
		p.nested = parent.nested || parent.descends && parent.detached
		k := kind{
			descends: parent.descends || p.pid != 0 && pid == t.command || t.anchor != 0 && p.group == t.anchor,
			detached: p.session != t.session && p.session != t.ownSession,
			nested:   p.nested,
		}
		known[pid], daemons = k, daemons || k.descends && k.detached
		if k.descends && !k.detached && (!p.zombie || parent.descends && !parent.detached) { // others may never reap
			visit(p)
		}
		return k
	}
	for _, pid := range slices.Backward(pids) {
		classify(pid)
	}
	return daemons
}

// signal sends a signal to all processes, and returns their ids. It stops them first, so that none starts another one
// unnoticed, or takes the death of its neighbor in a pipeline for the end of its input. An inner lock passes SIGTERM
// on by itself, and many programs quit at once after a second one.
func (t *tree) signal(s syscall.Signal) map[int]bool {
	if t.command != 0 {
		t.ownSession = t.command
	}
	var stopped []process
	seen := map[int]bool{}
	for round, before := 0, -1; round < maxRounds && len(stopped) > before; round++ {
		before = len(stopped)
		t.walk(func(p process) {
			if !seen[p.pid] && (s != syscall.SIGTERM || !p.nested) && p.signal(syscall.SIGSTOP) {
				stopped = append(stopped, p)
			}
			seen[p.pid] = true
		})
	}
	for _, s := range []syscall.Signal{s, syscall.SIGCONT} {
		for _, p := range slices.Backward(stopped) { // so a shell does not see its children stopped
			p.signal(s)
		}
		if len(seen) > 0 {
			continue
		}
		// Without a table, only the anchor's group and the command are known. The command may lead a group.
		group, _ := unix.Getpgid(t.command) //nolint:errcheck // it was not reaped
		if t.anchor != 0 {
			syscall.Kill(-t.anchor, s) //nolint:errcheck // the guard checks the effect
		}
		if t.command != 0 && (t.anchor == 0 || group != t.anchor) && syscall.Kill(-t.command, s) != nil {
			syscall.Kill(t.command, s) //nolint:errcheck // the guard checks the effect
		}
	}
	return seen
}

// askToEnd sends SIGTERM to all processes. Later calls send it to new orphans, once the command has ended. A new
// process with a parent is left to that: it may be a part of the parent's orderly end.
func (t *tree) askToEnd() {
	if t.asked == nil {
		t.asked = t.signal(syscall.SIGTERM)
	} else if t.command == 0 {
		t.walk(func(p process) {
			if (p.parent == t.guard || p.parent == 1) && !t.asked[p.pid] {
				t.asked[p.pid] = p.signal(syscall.SIGTERM)
			}
		})
	}
}
