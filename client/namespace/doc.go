// Package namespace restricts a client to the keys below a prefix. The client uses the keys without
// the prefix.
//
//	c, err := client.New(endpoints, namespace.Option("app/"))
//
// With that client, Put(ctx, "k", "v") writes the key app/k, and a Watch of all keys returns the
// events below app/. The package rewrites the messages of package client, so everything that uses a
// client, such as locks, elections, transactions and mirrors, works in a namespace.
//
// For an embedded member, pass namespace.Conn(node.Conn(), "app/") to client.NewFromConn.
//
// # What is rewritten
//
// In requests, the package rewrites the keys and ranges of Range, RangeStream, Put, DeleteRange,
// Txn (with conditions and nested transactions) and Watch, and the names and keys of locks and
// elections. A range without an end stops at the end of the namespace. In responses, it rewrites the
// keys of pairs, events, locks, elections and leases, and omits those keys of a lease that are
// outside of the namespace.
//
// Leases, members, users, compaction, health checks and maintenance concern all keys, so these calls are not
// changed. All namespaces share the revisions, and a snapshot contains all of them. Snapshots and the
// permissions of roles have the full names of keys. Other services return Unimplemented, because their
// calls could leave the namespace.
//
// A namespace prevents accidents, not attacks. Use permissions to protect keys.
//
// The package has no goroutines and no locks. It does not change messages of the caller.
package namespace
