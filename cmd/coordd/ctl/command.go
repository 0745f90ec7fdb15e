package ctl

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/concurrency"
	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/cmd/coordd/job"
)

// stopTime is the time that a command has for ending after it was asked to. Then it is killed.
const stopTime = 10 * time.Second

// killTime is the time after which a process that has survived its kill is reported.
const killTime = 5 * time.Second

// errSuspended is the reason for killing a command whose lock was not renewed because this process was suspended.
var errSuspended = fmt.Errorf("%w while this process was suspended", concurrency.ErrSessionExpired)

// checkCommand returns an error if the program of a command does not exist, so that the user learns
// it before waiting for the lock. An empty command is correct.
func checkCommand(command []string) error {
	if len(command) == 0 {
		return nil
	}
	if _, err := exec.LookPath(command[0]); err != nil {
		return cannotRun(command, err)
	}
	return nil
}

// cannotRun returns the error for a command that could not be started.
func cannotRun(command []string, err error) error {
	if e, ok := errors.AsType[*exec.Error](err); ok {
		err = e.Err // without the name, which the text below has
	}
	return cli.Errorf(cli.ExitIO, "cannot run command %q: %w", command[0], err)
}

// childProcess prepares a command that has the standard streams of cmd.
func childProcess(cmd *cobra.Command, command, environ []string) *exec.Cmd {
	c := exec.Command(command[0], command[1:]...)
	c.Env = environ
	c.Stdin = cmd.InOrStdin()
	c.Stdout = cli.UnwrapWriter(cmd.OutOrStdout())
	c.Stderr = cli.UnwrapWriter(cmd.ErrOrStderr())
	c.WaitDelay = stopTime
	return c
}

// underLock runs a command and returns its exit code as an error. When it returns, no process of
// the command is left, or it has reported that. The command is killed when held ends, which is the
// loss of the lock, or at the time of validUntil. When ctx ends, which is an interrupt by the user,
// the command is asked to end. Processes that outlive the command are ended after linger. That turns a success
// into an error, unless linger is 0.
func underLock(ctx, held context.Context, validUntil func() time.Time, cmd *cobra.Command, command, env []string,
	linger time.Duration,
) error {
	if ctx.Err() != nil {
		return cli.OrInterrupted(ctx, ctx.Err())
	} else if held.Err() != nil {
		return lost(context.Cause(held))
	}
	defer cli.PostponeInterrupt(ctx)() // the job has its own time to end
	c := childProcess(cmd, command, append(os.Environ(), env...))
	limits := job.Limits{
		ValidUntil: validUntil,
		Linger:     linger,
		Stop:       stopTime,
		Kill:       killTime,
		Recatch:    cli.AdoptFatal,
	}
	r, err := job.Run(ctx, held, c, limits)
	r.Asked = r.Asked || ctx.Err() != nil
	if r.Spared {
		_, _ = fmt.Fprintf(cmd.ErrOrStderr(), "Warning: processes of %q have their own session (setsid), and go on without the lock\n", command[0])
	}
	switch gone := lossOf(held, r); {
	case err != nil:
		return cannotRun(command, err)
	case gone != nil && r.Doubt != "":
		return fmt.Errorf("command %q may still run beside the next holder (%s): %w", command[0], r.Doubt, gone)
	case gone != nil && (r.Code != 0 || r.Cut):
		return fmt.Errorf("command %q was killed: %w", command[0], gone)
	case r.Doubt != "":
		err = fmt.Errorf("command %q may still run beside the next holder: %s", command[0], r.Doubt)
	case r.Unsupervised:
		err = errUnsupervised(command[0])
	case r.Cut && (!r.Asked || r.Code == 0):
		err = fmt.Errorf("processes that %q left behind were ended, so their output may be incomplete: wait for them in the command, or raise --linger", command[0])
	}
	if err != nil {
		if r.Code == 0 && linger > 0 || !r.Cut {
			return err
		}
		cli.Note(cmd, "Warning: %v", err)
	}
	return exitStatus(command[0], r, stopTime)
}

// errUnsupervised returns the error for a command whose supervisor has died.
func errUnsupervised(name string) error {
	return fmt.Errorf("command %q was killed because its parent, the process lock-guard, has died", name)
}

// lossOf returns the reason why the lock of a job was lost, or nil. The job's supervisor can notice that before the
// session.
func lossOf(held context.Context, r job.Result) error {
	switch {
	case r.Suspended:
		return lost(errSuspended)
	case r.Lapsed && held.Err() == nil:
		return lost(fmt.Errorf("%w: %w", concurrency.ErrSessionExpired, client.ErrLeaseUnconfirmed))
	}
	return lost(context.Cause(held))
}

// exitStatus returns an error with the exit code that a shell would report for a command. The error has
// no text if the command has reported its failure itself, or if the user knows of the signal that ended it.
// The command had the time stop for ending after it was asked to.
func exitStatus(name string, r job.Result, stop time.Duration) error {
	switch {
	case r.Code == 0:
		return nil
	case r.Signal != 0 && r.Killed:
		return cli.Errorf(r.Code, "command %q was killed: it was asked to end, but still ran after %v", name, stop)
	case r.Signal == 0 || r.Asked || r.Signal == syscall.SIGPIPE:
		return &cli.Error{Code: r.Code}
	}
	return cli.Errorf(r.Code, "command %q was ended by a signal: %v", name, r.Signal)
}
