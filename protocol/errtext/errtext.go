// Package errtext recognizes errors that offer only a text. All other decisions use a type, or a kind of package
// advice, which package errcode sends to other programs.
//
// This package is not a supported API: programs should use client or embed.
//
// Each file has one reason for its searches:
//
//   - etcd.go: in etcd's v3 API, the text is the identity of an error.
//   - libraries.go: gRPC and some other libraries keep nothing else.
//   - conflict.go: stored records of quarantines, and etcd's call Status, can have a text without a kind.
//   - errtext.go: the text is the reason of a refusal, or an answer in plain HTTP, which have no room for a kind.
package errtext

import "strings"

// RestoredWaits begins the reason of a member that waits with restored data. The reason reaches doctor as a string,
// through server.Config.OnWait and peer.StartupServer.Reason.
const RestoredWaits = "it has restored data, and waits for the other founders"

// WaitsForFounders reports whether a member is not ready because its restored data have no cluster yet.
func WaitsForFounders(reason string) bool { return strings.HasPrefix(reason, RestoredWaits) }

// EmptyWaits begins the reason of a member that waits with an empty data directory. It is only for people:
// programs read the field Waiting.Empty.
const EmptyWaits = "it has no data and waits for a cluster"

// OrderWaits begins the reason of a member that waits because of --rebuild, in the same way.
const OrderWaits = "it follows the order of --rebuild"

// FollowsOrder reports whether a member is not ready because of its order to rebuild.
func FollowsOrder(reason string) bool { return strings.HasPrefix(reason, OrderWaits) }

// LacksTLS reports whether a text says that a port with TLS has refused a plain connection. Package transport sends
// that answer, which is also for people, and cannot import package advice.
func LacksTLS(text string) bool { return strings.Contains(text, "requires TLS") }
