// Package fence stores in a context the fence of the lock, leadership or shard under which a
// function runs.
package fence

import (
	"context"

	"github.com/coordd/coordd/client"
)

// Fence separates a holder from earlier and later ones.
type Fence struct {
	Token int64      // grows with each holder
	Holds client.Cmp // is true while this holder is the current one
}

type key struct{}

// With returns a context with a fence.
func With(ctx context.Context, f Fence) context.Context { return context.WithValue(ctx, key{}, f) }

// Of returns the fence of a context. Without one, the token is 0 and the condition is always false.
func Of(ctx context.Context) Fence {
	if f, ok := ctx.Value(key{}).(Fence); ok {
		return f
	}
	return Fence{Holds: client.CreateRevision("\x00").Less(0)}
}
