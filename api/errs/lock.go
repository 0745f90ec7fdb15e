package errs

// Errors of locks and elections. The services Lock and Election send the first four, which are part
// of the v3 API, with the code Unknown. Other services send them with their kind.
var (
	// ErrSessionExpired means that the lease of a waiter has ended, or that its owner key was
	// deleted.
	ErrSessionExpired = newError(NotFound, "mutex: session is expired")
	// ErrElectionNotLeader means that the caller is not the leader any more.
	ErrElectionNotLeader = newError(FailedPrecondition, "election: not leader")
	// ErrElectionNoLeader means that the election has no leader.
	ErrElectionNoLeader = newError(NotFound, "election: no leader")
	// ErrElectionLeaderMissing means that the request has no leader key.
	ErrElectionLeaderMissing = newError(InvalidArgument, `"leader" field must be provided`)
	// ErrNotLock means that the key is not an owner key.
	ErrNotLock = newError(FailedPrecondition, "lock: the key does not belong to a lock or election")
	// ErrMixedLimits means that other sessions use the lock with another limit.
	ErrMixedLimits = newError(FailedPrecondition, "lock: other sessions use this name with another limit: use the same limit everywhere")
	// ErrOtherMode means that the lease is in the queue already, but in another mode.
	ErrOtherMode = newError(FailedPrecondition, "lock: the lease already holds this lock or waits for it in another mode (shared, exclusive, or another limit): release it first")
	// ErrLockDelay means that the lease is in the queue already, but its key cannot have the lock delay of the request.
	// The key was created with a shorter delay or none, or its delay has lapsed because a member has failed.
	ErrLockDelay = newError(FailedPrecondition, "lock: the lease already holds this lock or waits for it, but without this lock delay: unlock its key, which is the name, a slash and the lease in hex, and lock again")
	// ErrLockCondition means that the condition of the request is false, because a newer request has
	// changed the key.
	ErrLockCondition = newError(FailedPrecondition, "lock: the condition key has another mod revision: a newer request has replaced this one")
	// ErrLockRequest means that the request has fields that are invalid or exclude each other.
	ErrLockRequest = newError(InvalidArgument, "lock: the request has fields that are invalid or exclude each other")
)
