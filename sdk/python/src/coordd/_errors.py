"""The exceptions, and their relation to the errors of the HTTP API."""

import contextlib
from collections.abc import Iterator


class Error(Exception):
    """The base of this package's exceptions. Invalid arguments raise ValueError or TypeError instead."""


class Unavailable(Error):
    """No member has served the call in time. If the call was a write, it was not applied."""


class UnknownOutcome(Error):
    """A write may have been applied, or may still be. To repeat it safely, keep its original if_revision."""


class Closed(Error):
    """The object is closed, or the object or the call belongs to the parent of this forked process."""


class CompareFailed(Error):
    """A key does not have the revision in if_revision, so nothing was written."""


class LockBusy(Error):
    """Others still held the lock at the end of the timeout."""


class LockCancelled(Error):
    """The method cancel has ended the wait for the lock."""


class LockLost(Error):
    """The lock is no longer held, so another process may have it."""

    _lease = 0


class Refused(Error):
    """The cluster has refused the call. The attribute reason is that of the HTTP API, or empty."""

    def __init__(self, message: str, reason: str = "") -> None:
        super().__init__(message)
        self.reason = reason


class AuthenticationFailed(Refused):
    """The password, the token or a certificate is missing or invalid."""


class PermissionDenied(Refused):
    """The user lacks a permission."""


class Compacted(Refused):
    """The cluster no longer has the requested history. Read the keys again."""


class FutureRevision(Refused):
    """The revision does not exist yet."""


class NoSpace(Refused):
    """The cluster or a prefix has reached its quota."""


class LimitExceeded(Refused):
    """The client has reached one of the cluster's limits, such as the size of a request."""


class LockConflict(Refused):
    """Others use the lock differently, for example as a semaphore with another limit."""


_BY_REASON: dict[str, type[Refused]] = {
    "compacted": Compacted,
    "future_revision": FutureRevision,
    "no_space": NoSpace,
    "prefix_quota": NoSpace,
    "too_many_leases": LimitExceeded,
    "lock_mixed_limits": LockConflict,
    "lock_other_mode": LockConflict,
}

# These errors have no reason, and etcd's API gives them no code of their own. Their texts never change.
NEEDS_LOGIN = ("invalid auth token", "revision of auth store is old", "user name is empty")
AUTH_IS_OFF = "authentication is not enabled"
_WRONG_PASSWORD = "etcdserver: authentication failed"
_DENIED = "etcdserver: permission denied"
_TOO_LARGE = "etcdserver: request is too large"

# With these texts, a member or a proxy refuses a request before it has any effect. Another member may serve it.
_NOT_SERVED = (
    "coordd: this member is not ready",
    "coordd: no member of the cluster can be reached",
    "etcdserver: corrupt cluster",
    "etcdserver: no leader",
    "etcdserver: rpc not supported for learner",
    "there is no connection available",
)

# These are codes of gRPC. The transient ones are Canceled, Unknown, DeadlineExceeded, Aborted, Internal, Unavailable
# and DataLoss.
UNKNOWN = 2
_TRANSIENT = {1, UNKNOWN, 4, 10, 13, 14, 15}
_ALREADY_EXISTS = 6
_BY_CODE: dict[int, type[Refused]] = {7: PermissionDenied, 8: LimitExceeded, 16: AuthenticationFailed}


class Failure(Exception):
    """One attempt has failed, and another may succeed. Users never get this exception."""


class NotSent(Failure):
    """The attempt has certainly had no effect."""


class Misfit(NotSent):
    """The endpoint does not fit the client's settings. If that is true of all endpoints, retries are useless."""


class Distrusted(Misfit):
    """One side has rejected the TLS handshake."""


class Silence(Failure):
    """The request was sent, but no response has arrived in time."""


@contextlib.contextmanager
def naming(verb: str, key: object) -> Iterator[None]:
    """Adds the operation and its key to PermissionDenied, because the member's message has neither."""
    try:
        yield
    except PermissionDenied as error:
        raise PermissionDenied(f"cannot {verb} {key!r}: {error}: check the prefixes of the user's roles") from None


def from_api(message: str, code: int, reason: str = "") -> Exception:
    """Returns the exception for an error of a member."""
    if reason:
        return _BY_REASON.get(reason, Refused)(message, reason)
    if message.startswith(_NOT_SERVED):
        return NotSent(message)
    if message.endswith(NEEDS_LOGIN) or message.startswith(_WRONG_PASSWORD):
        return AuthenticationFailed(message)
    if _DENIED in message:
        return PermissionDenied(message)
    if message.startswith(_TOO_LARGE):
        return LimitExceeded(message)
    if code == _ALREADY_EXISTS:
        return UnknownOutcome(message)
    if code in _TRANSIENT:
        return Failure(message)
    return _BY_CODE.get(code, Refused)(message)
