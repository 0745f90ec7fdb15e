//go:build unix

package job

import (
	"encoding/binary"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// minBeat and maxBeat limit the time between two messages of a holder.
	minBeat, maxBeat = 10 * time.Millisecond, 250 * time.Millisecond
	// serviceBeat replaces maxBeat and lastSurveyPause for a service, which has no lock to lose, and idles for months.
	serviceBeat = 5 * time.Second
	// maxRelayed is the number of signals that can wait in a queue. Further ones are dropped.
	maxRelayed = 16
)

// message is what the holder keeps sending to the supervisor.
type message struct {
	Until  instant // the result of ValidUntil
	Signal int64   // SIGTERM to ask the job to end, a signal of job control that the holder has got, or 0
	// Forward is a signal for the command of a service, or 0.
	Forward int64
}

// beat returns the time until the holder's next message. It shrinks with the time that the lock has left, so that the
// supervisor learns of a late renewal.
func (s setup) beat(left time.Duration) time.Duration { return min(max(left/8, minBeat), s.MaxBeat) }

// instant is a reading of the system's monotonic clock. Unlike a duration, it stays true if its sender is suspended.
type instant int64

func now() instant {
	var t unix.Timespec
	unix.ClockGettime(unix.CLOCK_MONOTONIC, &t) // error ignored: every system has this clock
	return instant(t.Nano())
}

// instantOf converts a time. It reads the system's clock first, so a pause can only make the result earlier.
func instantOf(t time.Time) instant { return now() + instant(time.Until(t)) }

func (i instant) left() time.Duration { return time.Duration(i - now()) }

// catchUp reports whether the command may start. On a busy machine, the first deadline can pass while the supervisor
// starts. It then reads messages until one has a later deadline, or the holder reports that the lock is lost.
func (g *supervisor) catchUp(holder *os.File) bool {
	for g.Until.left() <= 0 {
		var m message
		if binary.Read(holder, binary.NativeEndian, &m) != nil {
			return false
		}
		g.Until = m.Until
		g.enqueue(m)
	}
	return true
}

// listen receives the holder's messages, and returns when the lock is lost. A deadline only counts if no message waits
// after it has passed, so a supervisor that was delayed does not kill a job whose lock was renewed.
func (g *supervisor) listen(holder *os.File) {
	// After this time without a message, the supervisor checks whether the holder is suspended. Programs that have got ^Z
	// use it to restore the terminal.
	silence := 2 * g.MaxBeat
	socket := []unix.PollFd{{Fd: int32(holder.Fd()), Events: unix.POLLIN}}
	for m, asleep := (message{Until: g.Until}), false; ; {
		left := m.Until.left()
		n, err := unix.Poll(socket, int(min(max(left, 0), silence).Milliseconds())+1)
		switch {
		case n > 0:
			if binary.Read(holder, binary.NativeEndian, &m) != nil {
				return
			}
			if asleep && m.Until.left() > 0 {
				asleep = false
				g.announce(asleep)
			}
			g.enqueue(m)
		case left <= 0:
			g.lapse.passed = true
			g.lapse.asleep = asleep
			return
		case err == nil && !asleep && left > silence && isStopped(g.Holder):
			asleep = true
			g.announce(asleep)
		}
	}
}

// announce tells wait that the holder was suspended or continued. It never waits, because listen must watch the time.
// The two changes alternate, so one that is still in the queue cancels the new one.
func (g *supervisor) announce(asleep bool) {
	select {
	case <-g.asleep:
	default:
		g.asleep <- asleep
	}
}

// enqueue passes the signal of a message to sift or wait. It never waits, because listen must watch the time.
func (g *supervisor) enqueue(m message) {
	s, queue := syscall.Signal(m.Signal), g.relayed
	switch {
	case m.Forward != 0:
		s, queue = syscall.Signal(m.Forward), g.forwarded
	case s == 0:
		return
	case s == syscall.SIGTERM:
		queue = g.interrupts
	}
	select {
	case queue <- s:
	default:
	}
}

func isStopped(pid int) bool {
	_, read := processTable()
	return read != nil && read(pid).stopped
}
