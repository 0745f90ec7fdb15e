// Package formatlevel lists the format level that each feature needs.
//
// Compare the level of a cluster with the constant of a feature, because several features share each level of package
// member. Stored data and other releases depend on these values, so they never change.
package formatlevel

import "github.com/coordd/coordd/member"

// A cluster may use a feature from its level on.
const (
	ShortClock        = member.OriginLevel
	MergedPermissions = member.OriginLevel

	QuickFailover = member.FailoverLevel
	WriteOutcomes = member.FailoverLevel

	Archive       = member.LeaseLevel
	ExpiryEvents  = member.LeaseLevel
	LeaseNames    = member.LeaseLevel
	PutTTL        = member.LeaseLevel
	Quotas        = member.LeaseLevel
	ReadReplicas  = member.LeaseLevel
	RevisionTimes = member.LeaseLevel

	BatchedExpiry         = member.OwnerLevel
	CredentialGenerations = member.OwnerLevel
	LeaseOwners           = member.OwnerLevel
)
