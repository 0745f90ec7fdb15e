// Package errtext recognizes errors that offer only a text. All other decisions use a type, or a kind of package advice,
// which package errcode sends to other programs.
//
// Each file has one reason for its searches:
//
//   - etcd.go: in etcd's v3 API, the text is the identity of an error.
//   - libraries.go: gRPC and some other libraries keep nothing else.
//   - older.go and conflict.go: older releases send no codes. They also search the texts of this release, so those
//     must not change.
//   - errtext.go: the text passes an exported function or type that is frozen, and has no room for a code.
package errtext

import (
	"fmt"
	"strings"
)

// The parts by which texts are recognized, for their senders.
const (
	RestoredWaits = "it has restored data, and waits for the other founders"
	Removed       = "permanently removed from the cluster"
)

// WasRemoved reports whether err has ended a member, or refused its start, because its cluster has removed it.
func WasRemoved(err error) bool { return strings.Contains(fmt.Sprint(err), Removed) }

// WaitsForFounders reports whether a member is not ready because its restored data have no cluster yet.
func WaitsForFounders(reason string) bool { return strings.HasPrefix(reason, RestoredWaits) }

// LacksTLS reports whether a text says that a port with TLS has refused a plain connection.
func LacksTLS(text string) bool { return strings.Contains(text, "requires TLS") }
