package errs

// responseLimit is the end of the texts of ErrResponseTooLarge and ErrAppliedResponseTooLarge. Members
// of 0.9.0 send these texts to package client without it.
const responseLimit = " (see --max-response-bytes)"

// Errors of reads, writes, transactions, compaction and watches.
var (
	// ErrEmptyKey means that the key in the request is empty.
	ErrEmptyKey = newError(InvalidArgument, "etcdserver: key is not provided")
	// ErrKeyNotFound means that the key of a put with ignore_value or ignore_lease does not exist.
	ErrKeyNotFound = newError(InvalidArgument, "etcdserver: key not found")
	// ErrValueProvided means that a put with ignore_value has a value.
	ErrValueProvided = newError(InvalidArgument, "etcdserver: value is provided")
	// ErrLeaseProvided means that a put with ignore_lease has a lease.
	ErrLeaseProvided = newError(InvalidArgument, "etcdserver: lease is provided")
	// ErrTooManyOps means that a transaction has more operations than --max-txn-ops allows.
	ErrTooManyOps = newError(InvalidArgument, "etcdserver: too many operations in txn request")
	// ErrDuplicateKey means that a transaction writes a key twice.
	ErrDuplicateKey = newError(InvalidArgument, "etcdserver: duplicate key given in txn request")
	// ErrInvalidClientAPIVersion means that the metadata client-api-version is not valid UTF-8.
	ErrInvalidClientAPIVersion = newError(InvalidArgument, "etcdserver: invalid client api version")
	// ErrInvalidSortOption means that a range request has an unknown sort order or sort target.
	ErrInvalidSortOption = newError(InvalidArgument, "etcdserver: invalid sort option")
	// ErrCompacted means that the requested revision has been compacted.
	ErrCompacted = newError(OutOfRange, "etcdserver: mvcc: required revision has been compacted")
	// ErrFutureRev means that the requested revision is greater than the current one.
	ErrFutureRev = newError(OutOfRange, "etcdserver: mvcc: required revision is a future revision")
	// ErrNoSpace means that the NOSPACE alarm is active, because a member has reached its space
	// quota.
	ErrNoSpace = newError(ResourceExhausted, "etcdserver: mvcc: database space exceeded")
	// ErrWatchCanceled means that the server has ended a watch stream.
	ErrWatchCanceled = newError(Canceled, "etcdserver: watch canceled")
	// ErrRequestTooLarge means that a request is larger than --max-request-bytes.
	ErrRequestTooLarge = newError(InvalidArgument, "etcdserver: request is too large")
	// ErrResponseTooLarge means that the response would be larger than --max-response-bytes. The
	// request has not changed anything.
	ErrResponseTooLarge = newError(ResourceExhausted, "coordd: the response is too large: read fewer keys at a time, with a limit or RangeStream"+responseLimit)
	// ErrAppliedResponseTooLarge means that the request was applied, but that the response is
	// larger than --max-response-bytes.
	ErrAppliedResponseTooLarge = newError(Unknown, "coordd: the request was applied, but the response is too large: read the keys with another request"+responseLimit)
	// ErrTooManyRequests means that too many writes are in progress. It is sent with the code
	// Unknown.
	ErrTooManyRequests = newUnknown(ResourceExhausted, "etcdserver: too many requests")
)
