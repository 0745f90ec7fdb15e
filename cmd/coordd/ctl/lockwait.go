package ctl

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/pflag"

	"github.com/coordd/coordd/client/concurrency"
)

// The outcomes of lock that have an exit code of their own, in the order of these codes.
const (
	lockBusy = iota
	lockLost
	lockFailed
)

// firstLockCode is the default of --exit-codes. It is EX_TEMPFAIL of sysexits.h.
const firstLockCode = 75

// waitFlags has the flags of lock for scripts: the limit of the wait, and the exit codes.
type waitFlags struct {
	try     bool
	timeout time.Duration
	codes   int

	limited  bool // whether --try or --timeout is set
	distinct bool // whether the outcomes have their own exit codes
}

func (f *waitFlags) register(s *pflag.FlagSet) {
	s.BoolVar(&f.try, "try", false, "do not wait if others hold the lock")
	s.DurationVar(&f.timeout, "timeout", 0, "maximum time to wait while others hold the lock; 0 is the same as --try")
	s.IntVar(&f.codes, "exit-codes", firstLockCode, "first of three exit codes: held by others, lost, other error")
}

// check returns an error if the flags cannot work, and sets the other fields.
func (f *waitFlags) check(s *pflag.FlagSet) error {
	f.limited = f.try || s.Changed("timeout")
	f.distinct = f.limited || s.Changed("exit-codes")
	switch {
	case f.try && s.Changed("timeout"):
		return fail(exitArguments, "--try does not wait, and --timeout does: set only one of them")
	case f.timeout < 0:
		return fail(exitArguments, "--timeout is %v: it must not be negative", f.timeout)
	case f.codes < 1 || f.codes+lockFailed > 125: // shells use the higher ones
		return fail(exitArguments, "--exit-codes is %d: it must be from 1 to %d", f.codes, 125-lockFailed)
	}
	return nil
}

// acquire waits for a lock, and returns concurrency.ErrLocked if it gives up. It does so only after a member has
// answered that others hold the lock. So a short limit gets a free lock, and an outage is another error.
func (f *waitFlags) acquire(ctx context.Context, m locker, answerTime time.Duration) error {
	if !f.limited {
		return m.Lock(ctx)
	}
	waiting, stop := context.WithTimeout(ctx, f.timeout)
	defer stop()
	trying, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	if err := m.TryLock(trying); !errors.Is(err, concurrency.ErrLocked) || waiting.Err() != nil {
		return err
	}
	err := m.Lock(waiting)
	if err != nil && waiting.Err() != nil {
		return concurrency.ErrLocked
	}
	return err
}

// exit returns err with the exit code of an outcome, if the flags ask for that. The result of the command, an
// interrupt and incorrect arguments keep their codes.
func (f *waitFlags) exit(outcome int, err error) error {
	var exit *ExitError
	if !f.distinct || err == nil || errors.As(err, &exit) && (exit.Err == nil || exit.Code >= exitArguments) {
		return err
	}
	return &ExitError{f.codes + outcome, err}
}
