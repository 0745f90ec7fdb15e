// Package transport opens the listeners of a server, and loads, reloads and monitors TLS certificates. It serves http,
// https, unix and unixs URLs, with gRPC and HTTP on one port.
//
// This package is not a supported API: programs should use client or embed.
//
// Its parts are:
//
//   - [Listen] and [TLSOptions] provide listeners and their TLS. The following sections describe both.
//   - [VerifiedCerts] and [CallerCerts] find the certificates whose expiry would break connections (certexpiry.go).
//   - [MemoryNetwork] is a network without sockets (memnet.go).
//
// # From a URL to two servers
//
//	Listen(ctx, url, options…)   listens; with WithTLS, Accept returns connections after their handshake
//	Secure(listener, tls)        adds TLS to a listener from elsewhere
//	Split(listener)              returns one listener for gRPC and one for HTTP/1.1
//	Fork(listener, choose)       returns two listeners, between which choose decides for each connection
//	NewAdopter(listener)         returns a listener with the same TLS for connections from elsewhere
//	Credentials()                lets a grpc.Server serve the connections that Accept returns
//	Direct(conn)                 returns a connection that takes less processor time; Listen uses it
//	NewLimit(n), WithLimit       one limit on the connections of several listeners
//	WithTracker                  lets idle connections give way at that limit
//	HungUp(conn)                 reports whether the other end has closed a connection, without reading
//	OpenFilesLimit()             returns how many files and connections the process may have open
//
// [Split] decides for each connection. Without TLS it reads up to 24 bytes: the preface of HTTP/2
// (RFC 9113, section 3.4) means gRPC, anything else HTTP/1.1. With TLS, the protocol negotiated by
// ALPN (RFC 7301) decides: h2 means gRPC. The server prefers http/1.1, so a client that offers both
// gets HTTP/1.1. gRPC clients offer h2 alone.
//
// # TLS
//
// [TLSOptions] has the files and rules. [TLSOptions.Server] returns the TLS of a server for
// [WithTLS], and [TLSOptions.Client] that of a client. Both read all files again for each new
// connection, and parse them if they have changed. So certificates, keys, authorities and
// revocation lists can be replaced without a restart, and open connections stay open. If a changed
// file cannot be used, its last valid content remains in use, and TLSOptions.OnReload gets the error.
//
// Open connections are checked against changed revocation lists every two seconds, and closed if
// the certificate of the other end is revoked. An [Issuer] can supply certificates from memory, and takes
// part in these checks.
//
// # Goroutines
//
// A listener without TLS has no goroutines. A TLS listener, and the pair of listeners returned by
// Split or Fork, have one goroutine that accepts connections. Another goroutine prepares each connection:
// it does the handshake, reads the first bytes, or calls choose. So a slow client does not delay others. A
// handshake or the first bytes may take 10 s, unless [WithTimeout] sets another limit. A preparation ends earlier if
// a newer connection needs the slot ([WithLimit]). The goroutines start at the first Accept. Before that, connections
// wait in the backlog of the kernel. Close ends all goroutines and waits for them.
//
// funnel.mu guards the set of connections in preparation. Limit.mu guards the list of those that may
// lose their slot, and may be taken while funnel.mu is held. revocations.mu guards the set of
// connections that are checked for revoked certificates. None of them is held during a call that may
// block. cached.mu is held while TLS files are read.
package transport
