package protocol

import "context"

// These optional methods pass a client through the interfaces of gRPC and Prometheus. C is *client.Client.
type (
	// Child is a connection whose clients end with their parent.
	Child[C any] interface{ Parent() C }
	// Attachable is a collector of metrics that reads keys, and ends with its member.
	Attachable[C any] interface {
		Attach(life context.Context, c C)
	}
)
