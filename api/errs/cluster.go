package errs

// Errors of membership, leadership and downgrades.
var (
	// ErrMemberExist means that a member with the id of the new member exists already.
	ErrMemberExist = newError(FailedPrecondition, "etcdserver: member ID already exist")
	// ErrPeerURLExist means that another member has one of the peer URLs already.
	ErrPeerURLExist = newError(FailedPrecondition, "etcdserver: Peer URLs already exists")
	// ErrMemberNotEnoughStarted means that too few started members for a quorum would remain after
	// the change. It is sent with the code Unknown.
	ErrMemberNotEnoughStarted = newUnknown(FailedPrecondition, "etcdserver: re-configuration failed due to not enough started members")
	// ErrMemberBadURLs means that the URLs of a member are invalid.
	ErrMemberBadURLs = newError(InvalidArgument, "etcdserver: given member URLs are invalid")
	// ErrMemberNotFound means that the member does not exist or was removed.
	ErrMemberNotFound = newError(NotFound, "etcdserver: member not found")
	// ErrMemberNotLearner means that the member to promote is a voter already.
	ErrMemberNotLearner = newError(FailedPrecondition, "etcdserver: can only promote a learner member")
	// ErrMemberLearnerNotReady means that the learner to promote is too far behind the leader.
	ErrMemberLearnerNotReady = newError(FailedPrecondition, "etcdserver: can only promote a learner member which is in sync with leader")
	// ErrTooManyLearners means that the cluster has as many learners as --max-learners allows.
	ErrTooManyLearners = newError(FailedPrecondition, "etcdserver: too many learner members in cluster")
	// ErrTooManyReplicas means that the cluster has the largest number of replicas.
	ErrTooManyReplicas = newError(FailedPrecondition, "coordd: the cluster has 64 replicas, which is the maximum: remove one first")
	// ErrReplicasUnsupported means that the format level of the cluster is too low for replicas.
	ErrReplicasUnsupported = newError(FailedPrecondition,
		"coordd: replicas wait for format level 4: upgrade all members to release 0.4, and remove --max-format-level")
	// ErrClusterIDMismatch means that the request is for another cluster.
	ErrClusterIDMismatch = newError(FailedPrecondition, "etcdserver: cluster ID mismatch")
	// ErrNotSupportedForLearner means that a learner cannot process the request.
	ErrNotSupportedForLearner = newError(FailedPrecondition, "etcdserver: rpc not supported for learner")
	// ErrBadLeaderTransferee means that the target of a leadership transfer cannot become the
	// leader.
	ErrBadLeaderTransferee = newError(FailedPrecondition, "etcdserver: bad leader transferee")
	// ErrNoLeader means that the member knows no leader.
	ErrNoLeader = newError(Unavailable, "etcdserver: no leader")
	// ErrNotLeader means that only the leader can process the request.
	ErrNotLeader = newError(FailedPrecondition, "etcdserver: not leader")
	// ErrLeaderChanged means that the leader changed during the request.
	ErrLeaderChanged = newError(Unavailable, "etcdserver: leader changed")
	// ErrWrongDowngradeVersionFormat means that the target of a downgrade is not a version number.
	ErrWrongDowngradeVersionFormat = newError(InvalidArgument, "etcdserver: wrong downgrade target version format")
	// ErrInvalidDowngradeTargetVersion means that the target of a downgrade is not the previous
	// minor version.
	ErrInvalidDowngradeTargetVersion = newError(InvalidArgument, "etcdserver: invalid downgrade target version")
	// ErrClusterVersionUnavailable means that the members have not agreed on a cluster version yet.
	ErrClusterVersionUnavailable = newError(FailedPrecondition, "etcdserver: cluster version not found during downgrade")
	// ErrDowngradeInProcess means that a downgrade is in progress already.
	ErrDowngradeInProcess = newError(FailedPrecondition, "etcdserver: cluster has a downgrade job in progress")
	// ErrNoInflightDowngrade means that there is no downgrade to cancel.
	ErrNoInflightDowngrade = newError(FailedPrecondition, "etcdserver: no inflight downgrade job")
)
