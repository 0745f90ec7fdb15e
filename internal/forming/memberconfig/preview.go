package memberconfig

import (
	"context"
	"errors"

	"github.com/coordd/coordd/internal/base/workdir"
)

// Preview asks embed.Start what it makes of a configuration, without starting a member. It creates no file, opens no
// listener and registers nowhere, but may ask DNS and a discovery service. The CLI needs that for the commands that
// prepare a member's start, and an exported function of embed would offer it to all programs for ever.
type Preview struct {
	// WorkDir is the working directory of the member. With the zero value, relative paths stay as they are.
	WorkDir workdir.Dir
	// Discover asks for the members that DNS or a discovery service lists.
	Discover bool

	// Config is the result, an *embed.Config. It has the member's name, its paths and its advertised URLs.
	// Its InitialCluster is empty unless the settings or the discovery list members.
	Config any
	// DiscoveryErr is the reason why Config lacks the discovered members, or nil.
	DiscoveryErr error
}

// ErrPreviewed is the error of embed.Start after it has completed a [Preview].
var ErrPreviewed = errors.New("the member was only previewed")

type previewKey struct{}

// WithPreview returns the context with which embed.Start completes p, and returns [ErrPreviewed].
func WithPreview(ctx context.Context, p *Preview) context.Context {
	return context.WithValue(ctx, previewKey{}, p)
}

// PreviewOf returns the argument of [WithPreview], or nil.
func PreviewOf(ctx context.Context) *Preview {
	p, _ := ctx.Value(previewKey{}).(*Preview)
	return p
}
