// Package tcp is the TCP gateway, which forwards connections of clients to the members of a cluster. The command coordd
// gateway runs it. It does not decode the connections, so TLS passes through.
//
// This package is not a supported API: programs should use client or embed.
//
// # Types
//
// A [Forwarder] accepts the connections of a listener. For each of them it connects to a target, which is the
// address of a member, and copies bytes in both directions until one end closes the connection.
//
// The targets take turns. A target to which no connection could be opened is down, and gets no clients while
// another target is up. The checker tries all targets that are down at an interval. A client that no target accepts
// in time keeps waiting for the slow ones, for up to a minute.
//
// # Probes
//
// With [Config].ProbeInterval, the forwarder sends a linearizable read to all targets at once, while
// it has clients. A target that is much slower than the best one is sick, and gets no new clients.
// It keeps its connections, because closing one fails its writes and ends its Hold streams.
// Only a target that serves nothing for three rounds, while another is quick, loses them. A target
// that cannot be probed, for example for lack of a certificate, takes its turns. One that has not
// responded since the probes last connected keeps its connections.
//
// The command probes every second, and does not verify the certificates of the members. Without credentials for a
// cluster with a secret, each member logs a refused connection every --retry-delay.
//
// # End
//
// [Forwarder.Close] accepts no more clients. A TCP connection has no message that asks a client to leave, so it
// closes each connection at the first pause, when no response is on its way. After SIGTERM, the command
// ends within 2 s, so that the sessions of its clients outlast a restart.
//
// # Goroutines and bounds
//
// Serve has a goroutine for each connection and a second one for the opposite direction, and each has a buffer of 32
// KiB. The caller bounds the connections with the limit of its listener. The checker is one more goroutine, and
// starts another for each target that is down. The probes likewise have one, and one for each target.
// Each attempt to connect has up to three. Close waits for all of them.
//
// Forwarder.mu guards the targets and the set of open connections. It is not held during calls that may block.
package tcp
