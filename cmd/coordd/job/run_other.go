//go:build !unix

package job

import (
	"context"
	"os/exec"
)

// Supervise does nothing on this system.
func Supervise() {}

// Run runs a command, and kills it when ctx or held ends. This system has no way to ask it to end, and the processes
// that it starts are unknown. An error means that the command has not started.
func Run(ctx, held context.Context, c *exec.Cmd, _ Limits) (Result, error) {
	if err := c.Start(); err != nil {
		return Result{}, err
	}
	kill := func() { c.Process.Kill() } // error ignored: Wait returns only after its end
	defer context.AfterFunc(ctx, kill)()
	defer context.AfterFunc(held, kill)()
	c.Wait() // error ignored: ProcessState has the result
	return Result{Code: c.ProcessState.ExitCode(), Asked: ctx.Err() != nil}, nil
}
