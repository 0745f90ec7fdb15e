package errs

// Errors of reads by time. The texts of the first two continue with the revisions that a caller can name instead.
var (
	// ErrTimeTooEarly means that the revision for a time is compacted, or older than the first one that has a time.
	ErrTimeTooEarly = newError(OutOfRange, "coordd: the history does not reach back to that time")
	// ErrTimeAmbiguous means that a time fits several revisions.
	ErrTimeAmbiguous = newError(FailedPrecondition, "coordd: that time fits several revisions, because a clock was changed")
	// ErrTimesUnsupported means that the cluster records no times.
	ErrTimesUnsupported = newError(FailedPrecondition, "coordd: the cluster records no times, which needs release 0.4 and format level 4: name a revision instead")
)
