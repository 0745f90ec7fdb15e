package errs

// Errors of writes that have an id or an idempotency key.
var (
	// ErrOutcomeDropped means that the cluster cannot tell whether an earlier attempt of the write has run. This
	// attempt has changed nothing.
	ErrOutcomeDropped = newError(FailedPrecondition, "coordd: the cluster cannot tell whether this write has run before: read its keys to find out")
	// ErrResponseGone means that an earlier attempt of the write has run, but that the pairs of its response cannot be read
	// any more. The history was compacted, the caller has lost a permission, or the write would now be refused for its
	// cost. A transaction may have run either branch.
	ErrResponseGone = newError(AlreadyExists, "coordd: the request has run before, but the pairs of its response cannot be read any more: read the keys to find out what it has changed")
	// ErrIdempotencyKeyInvalid means that an idempotency key is empty or too long, or that there are several.
	ErrIdempotencyKeyInvalid = newError(InvalidArgument, "coordd: the idempotency key is invalid: send one key of 1 to 255 bytes")
	// ErrIdempotencyKeyReused means that the caller has used the idempotency key for another request.
	ErrIdempotencyKeyReused = newError(InvalidArgument, "coordd: the idempotency key was used for another request: choose a new key for each write")
	// ErrIdempotencyKeyUnsupported means that the cluster does not have the format level for idempotency keys.
	ErrIdempotencyKeyUnsupported = newError(FailedPrecondition, "coordd: idempotency keys need format level 3, which a cluster gets when all its members run and accept it: see the leader's log for those that do not")
	// ErrTooManyIdempotencyKeys means that there is no room for a new idempotency key. The write has not run.
	ErrTooManyIdempotencyKeys = newError(ResourceExhausted, "coordd: too many idempotency keys in the last minutes: try again in a minute, or send the write without a key")
)
