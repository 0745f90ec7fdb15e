// Package dial tells slow from dead while a connection is opened.
//
// This package is not a supported API: programs should use client or embed.
//
// A short time limit finds a dead server quickly. But if each attempt is thrown away at that limit, a slow server is
// never reached. The usual cause is DNS: while the first name server is down, each look-up takes 5 s, and succeeds.
// So limits stay short, and slow work is not thrown away.
//
//   - [Dial] and [LookupHost] replace those of package net. A look-up outlives its caller, and while the next look-up
//     of that name is slow, callers get the last result. So only the first caller waits for a slow name server.
//   - [WithTimeout] replaces that of package context. Its clock stops while such a caller waits, because that time
//     says nothing about the server. Use it wherever silence is taken for an answer, or [WithTimeoutFor] around
//     the calls of a client.
//   - [Attempts] lets one attempt continue after its limit, beside the next ones.
//   - [Limit] grows after a timeout. It is for work that cannot continue beside its repetition.
//   - [Connector] combines them for a gRPC connection.
//
// [Names.Slowest] and [Names.Measure] let errors and doctor name DNS as the cause.
//
// A deadline of package context, such as that of a user, is never extended.
//
// # Goroutines and locks
//
// Each look-up and each attempt has a goroutine, which runs for at most [Longest]. Only that of a look-up cannot be
// ended earlier. Each mutex guards its own struct, and none is held while waiting for the network.
package dial

import "time"

// Longest is the time after which even a slow look-up or attempt has failed.
const Longest = time.Minute
