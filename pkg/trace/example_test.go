package trace_test

import (
	"context"
	"fmt"
	"time"

	"github.com/coordd/coordd/pkg/trace"
)

// printed is a span that prints its steps. A real one would pass them to a tracing library.
type printed struct{ method string }

func (p printed) Step(name string, _, _ time.Time) { fmt.Println(p.method, "step:", name) }
func (p printed) End(err error)                    { fmt.Println(p.method, "error:", err) }

func Example() {
	// A program assigns such a function to the field Trace of embed.Config.
	var start trace.Start = func(_ context.Context, method string) trace.Span { return printed{method} }

	// A member then does this for each call.
	ctx := context.Background()
	span := start(ctx, "/etcdserverpb.KV/Range")
	ctx = trace.NewContext(ctx, span)
	trace.Step(ctx, "read", time.Now())
	span.End(nil)
	// Output:
	// /etcdserverpb.KV/Range step: read
	// /etcdserverpb.KV/Range error: <nil>
}
