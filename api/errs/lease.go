package errs

// Errors of leases.
var (
	// ErrLeaseNotFound means that the lease does not exist.
	ErrLeaseNotFound = newError(NotFound, "etcdserver: requested lease not found")
	// ErrLeaseExist means that a lease with the requested id exists already.
	ErrLeaseExist = newError(FailedPrecondition, "etcdserver: lease already exists")
	// ErrLeaseTTLTooLarge means that the requested TTL is larger than allowed.
	ErrLeaseTTLTooLarge = newError(OutOfRange, "etcdserver: too large lease TTL")
	// ErrLeaseNameInvalid means that the name of a new lease is too long, or is no text.
	ErrLeaseNameInvalid = newError(InvalidArgument, "coordd: the name of the lease is invalid: use at most 256 bytes of UTF-8")
	// ErrTooManyLeases means that the user has as many leases as its limit permits.
	ErrTooManyLeases = newError(FailedPrecondition, "coordd: the user has reached its limit of leases: revoke some, or let root raise the limit with coordd lease isolate")
	// ErrLeaseLimitInvalid means that the limit for isolated leases is not positive.
	ErrLeaseLimitInvalid = newError(InvalidArgument, "coordd: the limit of leases is invalid: use a positive number")
	// ErrOwnersUnsupported means that the format level of the cluster has no owners of leases yet.
	ErrOwnersUnsupported = newError(FailedPrecondition, "coordd: owners of leases wait for format level 5: upgrade all members to release 0.5, and remove --max-format-level")
	// ErrPutTTLInvalid means that a put has a TTL that is not positive, or both a TTL and a lease.
	ErrPutTTLInvalid = newError(InvalidArgument, "coordd: the TTL of the put is invalid: it must be positive, and cannot be combined with a lease")
	// ErrPutTTLUnsupported means that the cluster cannot carry out a put with a TTL. Nothing was written.
	ErrPutTTLUnsupported = newError(FailedPrecondition, "coordd: a put with a TTL needs coordd with format level 4, which a cluster gets when all its members run and accept it: until then, grant a lease and attach the key to it")
)
