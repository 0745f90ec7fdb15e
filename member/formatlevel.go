package member

// This file lists the format level that each feature needs.
//
// Compare the level of a cluster with the constant of a feature, because several features share each [Level]. Stored
// data and other releases depend on these values, so they never change.

// A cluster may use a feature from its level on.
const (
	ShortClockLevel        = OriginLevel
	MergedPermissionsLevel = OriginLevel

	QuickFailoverLevel = FailoverLevel
	WriteOutcomesLevel = FailoverLevel

	ArchiveLevel       = LeaseLevel
	ExpiryEventsLevel  = LeaseLevel
	LeaseNamesLevel    = LeaseLevel
	PutTTLLevel        = LeaseLevel
	QuotasLevel        = LeaseLevel
	ReadReplicasLevel  = LeaseLevel
	RevisionTimesLevel = LeaseLevel

	BatchedExpiryLevel         = OwnerLevel
	CredentialGenerationsLevel = OwnerLevel
	LeaseOwnersLevel           = OwnerLevel
)
