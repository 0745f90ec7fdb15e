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
)

// stopTime is the time that a command has for ending after it was asked to. Then it is killed.
const stopTime = 10 * time.Second

// errStubborn is the reason for killing a command that did not end when it was asked to.
var errStubborn = fmt.Errorf("it was asked to end, but still ran after %v", stopTime)

// lingering is the treatment of processes that outlive their command, such as a compressor of its output.
type lingering struct {
	limit time.Duration // after which they are asked to end
	fails bool          // whether ending them turns a success into an error
}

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
	var e *exec.Error
	if errors.As(err, &e) {
		err = e.Err // without the name, which the text below has
	}
	return fail(exitIO, "cannot run command %q: %w", command[0], err)
}

// underLock runs a command and returns its exit code as an error. When it returns, no process of
// the command is left, unless the lock is lost. The command is killed when held ends, which is the
// loss of the lock. When ctx ends, which is an interrupt by the user, the command is asked to end.
func underLock(ctx, held context.Context, cmd *cobra.Command, command, env []string, linger lingering) error {
	if ctx.Err() != nil {
		return interrupted(ctx, ctx.Err())
	}
	running, kill := context.WithCancelCause(held)
	defer kill(nil)
	c := exec.CommandContext(running, command[0], command[1:]...)
	c.Env = append(os.Environ(), env...)
	c.Stdin, c.Stdout, c.Stderr = cmd.InOrStdin(), cmd.OutOrStdout(), cmd.ErrOrStderr()
	c.WaitDelay = stopTime
	j, err := startJob(c)
	if err != nil {
		return cannotRun(command, err)
	}
	defer j.close()
	stop := context.AfterFunc(ctx, func() {
		j.askToEnd()
		time.AfterFunc(stopTime, func() { kill(errStubborn) }) // has no effect on a command that has ended
	})
	err = c.Wait()
	asked := !stop()
	killed := context.Cause(running)
	result := exitStatus(command[0], err, killed, ctx.Err() != nil)
	// On a terminal, ^C reaches neither ctx nor the background processes of a script.
	if exit, ok := errors.AsType[*ExitError](result); ok && exit.Code == 128+int(syscall.SIGINT) {
		asked, linger.limit = true, 0
	}
	waiting, giveUp := context.WithTimeout(held, linger.limit)
	defer giveUp()
	defer context.AfterFunc(ctx, giveUp)()
	complete := j.awaitRest(waiting)
	if !complete {
		j.endRest(held)
	}
	if (err != nil || !complete) && held.Err() != nil {
		return fmt.Errorf("command %q was killed: %w", command[0], lost(context.Cause(held)))
	}
	if !complete && (!asked || err == nil) {
		cut := fmt.Errorf("processes that %q left behind were ended, so their output may be incomplete: wait for them in the command, or raise --linger", command[0])
		if err == nil && linger.fails {
			return cut
		}
		fmt.Fprintln(cmd.ErrOrStderr(), "Warning:", cut) //nolint:errcheck // there is no other place to report it
	}
	return result
}

// exitStatus returns an error with the exit code that a shell would report for a command, where err
// is the result of waiting for it. killed is the reason if this process has killed the command, and
// asked reports whether it has asked it to end. The error has no text if the command has reported
// its failure itself, or if the user knows of the signal that ended it.
func exitStatus(name string, err, killed error, asked bool) error {
	var exit *exec.ExitError
	if !errors.As(err, &exit) {
		return err
	}
	status, ok := exit.Sys().(syscall.WaitStatus)
	if !ok || !status.Signaled() {
		return &ExitError{Code: exit.ExitCode()}
	}
	code := 128 + int(status.Signal())
	switch {
	case killed != nil:
		return fail(code, "command %q was killed: %w", name, killed)
	case asked || status.Signal() == syscall.SIGINT || status.Signal() == syscall.SIGPIPE:
		return &ExitError{Code: code}
	}
	return fail(code, "command %q was ended by a signal: %v", name, status.Signal())
}
