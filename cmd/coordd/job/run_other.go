//go:build !unix

package job

import (
	"context"
	"os"
	"os/exec"
)

// Supervise does nothing on this system.
func Supervise() {}

// Run runs a command, and kills it when ctx or held ends. This system has no way to ask it to end, and the processes
// that it starts are unknown. An error means that the command has not started.
func Run(ctx, held context.Context, c *exec.Cmd, limits Limits) (Result, error) {
	if err := c.Start(); err != nil {
		return Result{}, err
	}
	if limits.Service != nil {
		limits.Service.Started()
		defer limits.Service.Ending()
	}
	kill := func() { c.Process.Kill() } // error ignored: Wait returns only after its end
	defer context.AfterFunc(ctx, kill)()
	defer context.AfterFunc(held, kill)()
	c.Wait() // error ignored: ProcessState has the result
	return Result{Code: c.ProcessState.ExitCode(), Asked: ctx.Err() != nil}, nil
}

// CatchSignals returns nil, because this system cannot send signals.
func CatchSignals() (signals chan os.Signal, stop func()) { return nil, func() {} }

// Probe runs a command line with cmd.exe, and kills that when ctx ends.
func Probe(ctx context.Context, line string, environ []string) error {
	c := exec.CommandContext(ctx, "cmd", "/c", line)
	c.Env = environ
	return c.Run()
}
