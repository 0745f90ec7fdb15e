package auth

import "context"

// Caller is the origin of a request. The zero value is a caller without credentials.
type Caller struct {
	// User is the name of the authenticated user, or empty.
	User string
	// Revision is the revision of users and roles at which the credentials were verified.
	Revision uint64
	// Member is set for requests that a member of the cluster makes itself. They may do everything.
	Member bool
	// Generation, if not empty, must be that of the user. It does not travel in log entries.
	Generation string
}

type callerKey struct{}

// NewContext returns a context that carries the caller of a request.
func NewContext(ctx context.Context, c *Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// FromContext returns the caller that ctx carries, or one without credentials.
func FromContext(ctx context.Context) Caller {
	if c, ok := ctx.Value(callerKey{}).(*Caller); ok {
		return *c
	}
	return Caller{}
}

var member = &Caller{Member: true}

// AsMember returns a context for requests that this member makes itself. Their effect must not depend
// on who asked for it.
func AsMember(ctx context.Context) context.Context { return NewContext(ctx, member) }
