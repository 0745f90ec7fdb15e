//go:build !unix

package ctl

import (
	"context"
	"os/exec"
)

// job is a command. Only the command itself can be ended here, not what it has started.
type job struct{ command *exec.Cmd }

// startJob starts a command, which is killed when the context of c ends.
func startJob(c *exec.Cmd) (*job, error) { return &job{c}, c.Start() }

// askToEnd kills the command: this system has no way to ask.
func (j *job) askToEnd() { j.command.Process.Kill() } //nolint:errcheck // the command has ended

// awaitRest reports true, because other processes are unknown here.
func (j *job) awaitRest(context.Context) bool { return true }

// endRest does nothing.
func (j *job) endRest(context.Context) {}

// close does nothing.
func (j *job) close() {}
