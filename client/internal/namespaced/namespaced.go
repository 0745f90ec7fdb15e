// Package namespaced lets package client recognize the connections and options of package namespace.
package namespaced

import "google.golang.org/grpc"

// Conn is a connection that may put a prefix before keys.
type Conn interface {
	// InNamespace reports whether it does so. It does not know the namespace of a proxy.
	InNamespace() bool
}

// Option accompanies the dial options of a namespace.
type Option struct {
	grpc.EmptyDialOption
	// Prefix is that of the namespace.
	Prefix string
}

// IsConn reports whether a connection is known to be in a namespace.
func IsConn(conn grpc.ClientConnInterface) bool {
	c, ok := conn.(Conn)
	return ok && c.InNamespace()
}

// HasOption reports whether dial options set a namespace.
func HasOption(opts []grpc.DialOption) bool {
	for _, opt := range opts {
		if o, ok := opt.(Option); ok && o.Prefix != "" {
			return true
		}
	}
	return false
}
