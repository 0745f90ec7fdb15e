package backend

import (
	"context"

	"github.com/coordd/coordd/mvcc/pages"
	"github.com/coordd/coordd/pkg/pace"
)

// Sweep contains the hooks of a sweep, see the package comment.
type Sweep = pages.Hooks

// paused returns hooks that pause for the job in ctx, if there is one.
func paused(ctx context.Context) Sweep {
	return Sweep{Pace: func(int) error { return pace.Yield(ctx) }}
}
