// Package memberconfig takes settings from package embed to package server without an exported name in server.
//
// Each exported field of server.Config is permanent once it is released. So newer settings travel in the context of
// server.Open, which reads them once. A second constructor would be an exported name itself, and a hook in a package
// variable would need an init function.
package memberconfig

import (
	"context"

	"github.com/coordd/coordd/internal/forming/ownaddr"
)

// Flags has the settings of users that server.Config lacks. Package embed fills each field from the field of
// embed.Config with the same name and type. Other callers of server.Open leave it zero, so the zero value must work.
// CONTRIBUTING.md has the steps for a new flag.
type Flags struct{}

// Config is the internal part of a member's configuration.
type Config struct {
	Flags
	// Guesser keeps guessed URLs up to date. It is nil if no URL is a guess.
	Guesser *ownaddr.Guesser
	// Frozen makes the only member of a cluster keep its data as they are: it refuses changes, and the time of its leases
	// stands still. The caller of embed.Start sets it, in the context of that call.
	Frozen bool
	// NewPeerPorts means that the kernel has just chosen the ports of all peer listeners. No running cluster knows them,
	// so the member does not wait for such a cluster to contact it before it serves.
	NewPeerPorts bool
}

type contextKey struct{}

// NewContext returns the context for a call of server.Open with c.
func NewContext(ctx context.Context, c Config) context.Context {
	return context.WithValue(ctx, contextKey{}, c)
}

// FromContext returns the Config of NewContext, or the zero Config.
func FromContext(ctx context.Context) Config {
	c, _ := ctx.Value(contextKey{}).(Config)
	return c
}
