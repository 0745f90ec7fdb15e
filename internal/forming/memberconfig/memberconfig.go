// Package memberconfig has the settings of a member that are no promise to other programs.
//
// Each exported field of server.Config is permanent once it is released. So newer settings are fields of [Config],
// which server.Config has in its field Internal.
package memberconfig

import (
	"context"

	"github.com/coordd/coordd/internal/forming/order"
	"github.com/coordd/coordd/internal/forming/ownaddr"
)

// Config is the internal part of a member's configuration. Tests and the simulation leave it zero, so the zero value of
// each field must work.
type Config struct {
	// Guesser keeps guessed URLs up to date. It is nil if no URL is a guess.
	Guesser *ownaddr.Guesser
	// Frozen makes the only member of a cluster keep its data as they are: it refuses changes, and the time of its
	// leases stands still.
	Frozen bool
	// NewPeerPorts means that the kernel has just chosen the ports of all peer listeners. No running cluster knows them,
	// so the member does not wait for such a cluster to contact it before it serves.
	NewPeerPorts bool
	// ContainerPID is the id of the process if it is the main process of a container, and otherwise 0.
	ContainerPID int
	// Order is the value of --rebuild, or nil.
	Order *order.Order
}

type frozenKey struct{}

// WithFrozen returns the context with which embed.Start sets [Config.Frozen]. Only the CLI needs that, and a field of
// embed.Config would offer it to all programs for ever.
func WithFrozen(ctx context.Context) context.Context {
	return context.WithValue(ctx, frozenKey{}, true)
}

// IsFrozen reports whether ctx comes from [WithFrozen].
func IsFrozen(ctx context.Context) bool { return ctx.Value(frozenKey{}) != nil }

type containerKey struct{}

// WithContainerPID returns the context with which embed.Start sets [Config.ContainerPID]. Only the command coordd does
// that, because the advice for containers needs its flags and variables.
func WithContainerPID(ctx context.Context, pid int) context.Context {
	return context.WithValue(ctx, containerKey{}, pid)
}

// ContainerPIDOf returns the argument of [WithContainerPID], or 0.
func ContainerPIDOf(ctx context.Context) int {
	pid, _ := ctx.Value(containerKey{}).(int)
	return pid
}
