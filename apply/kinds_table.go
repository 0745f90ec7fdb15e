package apply

import "github.com/coordd/coordd/api/fieldnum"

// other is the label that rare kinds share.
const other = "Other"

// Many kinds share these sets of traits.
const (
	keyChange  = NeedsKeys | Dated | RefusedIfCorrupt
	userChange = ChangesAuth | Dated | StartsBatch
)

// kinds has a row for each field of InternalRaftRequest. It is searched in order, so frequent fields come first.
var kinds = []kind{
	// These fields accompany a request.
	{fieldnum.InternalRaftRequestHeader, other, 0},
	{fieldnum.InternalRaftRequestUnixMs, other, 0},
	{fieldnum.InternalRaftRequestID, other, 0},

	// Keys. Under NOSPACE, the chain decides about a transaction by its operations. Only etcd logs ranges.
	{fieldnum.InternalRaftRequestPut, "Put", keyChange | RefusedIfNoSpace},
	{fieldnum.InternalRaftRequestTxn, "Txn", keyChange},
	{fieldnum.InternalRaftRequestDeleteRange, "DeleteRange", keyChange},
	{fieldnum.InternalRaftRequestCompaction, "Compaction", keyChange | StartsBatch},
	{fieldnum.InternalRaftRequestRange, other, NeedsKeys | RefusedIfCorrupt},

	// Leases.
	{fieldnum.InternalRaftRequestLeaseGrant, "LeaseGrant", keyChange | RefusedIfNoSpace},
	{fieldnum.InternalRaftRequestLeaseRevoke, "LeaseRevoke", keyChange | Timed},
	{fieldnum.InternalRaftRequestLeaseExpiry, "LeaseRevoke", keyChange | Timed},
	{fieldnum.InternalRaftRequestLeaseCheckpoint, "LeaseCheckpoint", NeedsKeys | Timed},

	// Alarms, and the comparison of the members' data.
	{fieldnum.InternalRaftRequestAlarm, "Alarm", AllowedIfDiverged},
	{fieldnum.InternalRaftRequestWindowEnd, other, NeedsKeys | AllowedIfDiverged},
	{fieldnum.InternalRaftRequestDivergence, other, AllowedIfDiverged},

	// The cluster. Its first version may raise the revision, which includes a compaction.
	{fieldnum.InternalRaftRequestClusterVersionSet, "ClusterVersionSet", NeedsKeys | StartsBatch | AllowedIfDiverged},
	{fieldnum.InternalRaftRequestClusterMemberAttrSet, "ClusterMemberAttrSet", AllowedIfDiverged},
	{fieldnum.InternalRaftRequestDowngradeInfoSet, "DowngradeInfoSet", 0},
	{fieldnum.InternalRaftRequestDowngradeVersionTest, other, 0},

	// The expiry of idempotency keys.
	{fieldnum.InternalRaftRequestEpochEnd, other, 0},

	// Quotas of prefixes.
	{fieldnum.InternalRaftRequestQuotaSet, other, NeedsKeys | Dated},
	{fieldnum.InternalRaftRequestQuotaDelete, other, NeedsKeys | Dated},
	{fieldnum.InternalRaftRequestQuotaCount, other, NeedsKeys},

	// Users and roles.
	{fieldnum.InternalRaftRequestAuthenticate, other, ChangesAuth},
	{fieldnum.InternalRaftRequestAuthEnable, other, userChange},
	{fieldnum.InternalRaftRequestAuthDisable, other, userChange},
	{fieldnum.InternalRaftRequestAuthUserAdd, other, userChange},
	{fieldnum.InternalRaftRequestAuthUserDelete, other, userChange},
	{fieldnum.InternalRaftRequestAuthUserChangePassword, other, userChange},
	{fieldnum.InternalRaftRequestAuthUserGrantRole, other, userChange},
	{fieldnum.InternalRaftRequestAuthUserRevokeRole, other, userChange},
	{fieldnum.InternalRaftRequestAuthRoleAdd, other, userChange},
	{fieldnum.InternalRaftRequestAuthRoleDelete, other, userChange},
	{fieldnum.InternalRaftRequestAuthRoleGrantPermission, other, userChange},
	{fieldnum.InternalRaftRequestAuthRoleRevokePermission, other, userChange},
	{fieldnum.InternalRaftRequestOwnerSet, other, ChangesAuth | Dated},
	{fieldnum.InternalRaftRequestGenerationBegin, other, ChangesAuth | Dated},
	{fieldnum.InternalRaftRequestGenerationRevoke, other, ChangesAuth | Dated},

	// Only etcd logs reads of users and roles. They count as changes, which does no harm.
	{fieldnum.InternalRaftRequestAuthStatus, other, userChange},
	{fieldnum.InternalRaftRequestAuthUserGet, other, userChange},
	{fieldnum.InternalRaftRequestAuthUserList, other, userChange},
	{fieldnum.InternalRaftRequestAuthRoleGet, other, userChange},
	{fieldnum.InternalRaftRequestAuthRoleList, other, userChange},
}
