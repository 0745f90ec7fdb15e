package errtext

import (
	"strings"

	"github.com/coordd/coordd/pkg/advice"
)

// These are the parts by which [Conflict] recognizes the kind of a conflict.
const (
	NotedSuccessor   = "has served at the same addresses"
	LaterCluster     = "was rebuilt or restored from this one, and has served at other addresses"
	RunningSuccessor = "which was recovered or restored to take its place"
	Predecessor      = "from which the first was recovered or restored"
	GivenUp          = "which a rebuild has given up for the first"
	Namesake         = "each has a member with the same name and address"
)

// oldConflicts narrows a general kind by a part of its text. The first matching row counts.
var oldConflicts = []struct {
	general advice.Kind
	part    string
	kind    advice.Kind
}{
	{advice.Quarantined, NotedSuccessor, advice.QuarantinedForNoted},
	{advice.Quarantined, "is a copy of its data directory", advice.QuarantinedCopy},
	{advice.Quarantined, "This member has started empty", advice.QuarantinedEmpty},
	{advice.Quarantined, GivenUp, advice.QuarantinedForGivenUp},
	{advice.Quarantined, RunningSuccessor, advice.QuarantinedForSuccessor},
	{advice.Quarantined, Predecessor, advice.QuarantinedForPredecessor},
	{advice.Quarantined, "separately with the same ids", advice.QuarantinedForSeparate},
	{advice.Quarantined, "a different cluster", advice.QuarantinedForSeparate},
	{advice.Split, Namesake, advice.SplitByNamesake},
	{advice.Split, NotedSuccessor, advice.SplitByNoted},
	{advice.Contested, LaterCluster, advice.ContestedByLater},
}

// Conflict returns the kind of a conflict, and its reason without the advice, from a text that has come without a kind:
// in a record that release 0.8 or an earlier one has stored, or among the errors of etcd's call Status. general is the
// kind that the place of the text shows, such as [advice.Quarantined]. It is the result if the text shows no more.
func Conflict(general advice.Kind, text string) (kind advice.Kind, reason string) {
	reason, _, _ = strings.Cut(text, ". ")
	for _, old := range oldConflicts {
		if old.general == general && strings.Contains(text, old.part) {
			return old.kind, reason
		}
	}
	return general, reason
}
