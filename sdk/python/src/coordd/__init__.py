"""Distributed locks, leader election and live configuration with coordd.

    with coordd.Client(["10.0.0.1:2379", "10.0.0.2:2379"]) as c, c.lock("jobs/report") as held:
        held.put("jobs/report.result", f"token {held.token}")

Client is for threads, and AsyncClient is for asyncio. "coordd manual python" prints the guide, and the module _core
explains the design.
"""

from ._async import (
    AsyncClient,
    AsyncHeld,
    AsyncListing,
    AsyncLock,
    AsyncObserver,
    AsyncRegistration,
    AsyncView,
    AsyncWatch,
)
from ._errors import (
    AuthenticationFailed,
    Closed,
    Compacted,
    CompareFailed,
    Error,
    FutureRevision,
    LimitExceeded,
    LockBusy,
    LockCancelled,
    LockConflict,
    LockLost,
    NoSpace,
    PermissionDenied,
    Refused,
    Unavailable,
    UnknownOutcome,
)
from ._keys import Entry
from ._snapshots import Snapshot
from ._sync import Client, Held, Listing, Lock, Observer, Registration, View, Watch
from ._watch import Event

__version__ = "0.10.0"

__all__ = [
    "AsyncClient",
    "AsyncHeld",
    "AsyncListing",
    "AsyncLock",
    "AsyncObserver",
    "AsyncRegistration",
    "AsyncView",
    "AsyncWatch",
    "AuthenticationFailed",
    "Client",
    "Closed",
    "Compacted",
    "CompareFailed",
    "Entry",
    "Error",
    "Event",
    "FutureRevision",
    "Held",
    "LimitExceeded",
    "Listing",
    "Lock",
    "LockBusy",
    "LockCancelled",
    "LockConflict",
    "LockLost",
    "NoSpace",
    "Observer",
    "PermissionDenied",
    "Refused",
    "Registration",
    "Snapshot",
    "Unavailable",
    "UnknownOutcome",
    "View",
    "Watch",
]
