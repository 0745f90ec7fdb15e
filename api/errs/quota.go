package errs

import "strings"

// Errors of quotas by prefix.
var (
	// ErrPrefixQuota means that a put does not fit into the quota of a prefix. The write has changed nothing. The text
	// usually continues with the prefix and the cure, so use errors.Is. That also reports true for [ErrNoSpace].
	ErrPrefixQuota = newError(ResourceExhausted, ErrNoSpace.text+": a prefix has reached its quota")
	// ErrQuotaInvalid means that the prefix or a limit of a quota is not valid.
	ErrQuotaInvalid = newError(InvalidArgument, "coordd: the quota is not valid: give a prefix of 1 to 1024 bytes, and limits that are not negative")
	// ErrTooManyQuotas means that the cluster has the largest number of quotas.
	ErrTooManyQuotas = newError(FailedPrecondition, "coordd: the cluster has 10000 quotas, which is the maximum: delete one first")
	// ErrQuotasUnsupported means that the format level of the cluster has no quotas yet.
	ErrQuotasUnsupported = newError(FailedPrecondition, "coordd: quotas wait for format level 4: upgrade all members to release 0.4, and remove --max-format-level")
)

// PrefixQuota returns [ErrPrefixQuota] with details in its text.
func PrefixQuota(details string) *Error {
	return newError(ResourceExhausted, ErrPrefixQuota.text+": "+details)
}

// Is reports whether e is a result of [PrefixQuota] and target is one of the errors that this stands for.
func (e *Error) Is(target error) bool {
	return (target == ErrPrefixQuota || target == ErrNoSpace) && strings.HasPrefix(e.text, ErrPrefixQuota.text)
}
