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
	RestoredWaits    = "it has restored data, and waits for the other founders"
	NotedSuccessor   = "has served at the same addresses"
	LaterCluster     = "was rebuilt or restored from this one, and has served at other addresses"
	RunningSuccessor = "which was recovered or restored to take its place"
	Predecessor      = "from which the first was recovered or restored"
	GivenUp          = "which a rebuild has given up for the first"
	Namesake         = "each has a member with the same name and address"
	Removed          = "permanently removed from the cluster"
)

// WasRemoved reports whether err has ended a member, or refused its start, because its cluster has removed it.
func WasRemoved(err error) bool { return strings.Contains(fmt.Sprint(err), Removed) }

// WaitsForFounders reports whether a member is not ready because its restored data have no cluster yet.
func WaitsForFounders(reason string) bool { return strings.HasPrefix(reason, RestoredWaits) }

// LacksTLS reports whether a text says that a port with TLS has refused a plain connection.
func LacksTLS(text string) bool { return strings.Contains(text, "requires TLS") }

// NamesNotedSuccessor reports whether a member is quarantined, or has the alarm SPLIT, because of a restored cluster that
// only its archive shows.
func NamesNotedSuccessor(reason string) bool { return strings.Contains(reason, NotedSuccessor) }

// NamesLaterCluster reports whether a member warns of a restored cluster at other addresses, which its archive shows.
func NamesLaterCluster(reason string) bool { return strings.Contains(reason, LaterCluster) }

// NamesRunningSuccessor reports whether a member is quarantined because a cluster that was restored from its own has
// answered.
func NamesRunningSuccessor(reason string) bool { return strings.Contains(reason, RunningSuccessor) }

// NamesPredecessor reports whether a member is quarantined for the cluster from which its own was restored.
func NamesPredecessor(reason string) bool { return strings.Contains(reason, Predecessor) }

// NamesGivenUp reports whether a member is quarantined for a cluster that the rebuild of its own was meant to replace.
func NamesGivenUp(reason string) bool { return strings.Contains(reason, GivenUp) }

// NamesNamesake reports whether a member has the alarm SPLIT because of an unrelated cluster, which may be a separate
// service on a reused machine.
func NamesNamesake(reason string) bool { return strings.Contains(reason, Namesake) }
