"""Leases, their renewal, and the holder's own deadline.

A lease lives for at least its TTL after a successful renewal was sent. Its owner relies on it for 7/8 of that time. A
renewal counts only if a linearizable read then finds the lease's key, which somebody may have deleted, and which a
restored cluster may lack. A lease that has ended here never becomes valid again, even if a late response arrives.

A client has two background jobs for all its leases. One renews them in batches. The other only compares deadlines with
the clock, so that no member, name server or callback can delay the news of a loss.
"""

import contextlib
import os
import socket
import sys
import threading
from collections.abc import Callable

from . import _clock
from ._calls import ATTEMPT_TIMEOUT, Caller
from ._errors import Error, Refused
from ._http import Message
from ._keys import creation, span
from ._runtime import log

DEFAULT_TTL = 10

# By default, a transaction may have twice as many operations.
BATCH = 64

# Even a long lease is renewed this often, so that its owner notices a revocation or a frozen member.
_MAX_INTERVAL = 2.5

# The jobs look at the clock this often. Timers cannot replace that, because they stop while the machine is suspended.
_TICK = 0.1

KEY_GONE = "its key was deleted, or its lease has ended"


class Lease:
    """A lease with at most one key."""

    def __init__(self, caller: Caller, number: int, ttl: int, sent: float) -> None:
        self.id = number
        self.ttl = ttl
        self.key = b""
        self.actor = caller.runtime.actor()
        # This is the create revision of the key, or 0 until the owner relies on the key.
        self.created = 0
        # These are the revision and the encoded value of a leader's last proclamation.
        self.proclaimed: tuple[int, str] | None = None
        # This says why the lease is no longer valid.
        self.ended = ""
        self.refusal = ""
        self._caller = caller
        self._mutex = threading.RLock()
        self._listeners: list[Callable[[], None]] = []
        self.extend(sent)

    def extend(self, sent: float) -> None:
        """Records a renewal that was sent at that time."""
        self.deadline = sent + self.ttl * 7 / 8
        self.due = sent + min(self.ttl / 4, _MAX_INTERVAL)
        self.refusal = ""

    def valid(self) -> bool:
        """Reports whether the owner may rely on the lease now."""
        if not self.ended and _clock.now() >= self.deadline:
            self.lose(self.refusal or self._caller.explain("its lease was not renewed in time"))
        return not self.ended

    def on_loss(self, listener: Callable[[], None]) -> None:
        """Calls a function once if the lease is lost, or was lost before. The function must not block."""
        with self._mutex:
            if not self.ended:
                self._listeners.append(listener)
                return
        listener()

    def lose(self, why: str) -> None:
        """Ends the renewals, and calls the listeners. It revokes nothing, because the owner may still work."""
        if self._end(why):
            for listener in self._listeners:
                try:
                    self._caller.runtime.call(listener)
                except Exception:
                    # The caller may be a job on which all other leases depend.
                    log.exception("cannot handle the loss of the key %r", self.key)

    def repair(self, kv: Message) -> Message | None:
        """Returns the fields of a put that repairs the key, or None if the key is intact."""
        # After a put without a lease, the key would outlive its process.
        if not kv.get("lease"):
            return {"lease": self.id, "ignore_value": True}
        # A request to campaign that a frozen member runs late writes the candidate's first value again.
        if proclaimed := self.proclaimed:
            revision, value = proclaimed
            if int(kv["mod_revision"]) > revision and kv.get("value", "") != value:
                return {"lease": self.id, "value": value}
        return None

    async def revoke(self) -> None:
        """Ends the lease without a loss. If no member answers, the lease expires."""
        self._end("it was released")
        await self._caller.runtime.shield(self._revoke)

    async def _revoke(self) -> None:
        attempt = self._caller.post("lease/revoke", {"ID": self.id})
        try:
            await self._caller.retry(attempt, self.patience(), cleanup=True)
        except Error as error:
            if not (isinstance(error, Refused) and error.reason == "lease_not_found"):
                log.info("cannot revoke the lease %x, which expires in about %d s: %s", self.id, self.ttl, error)

    def patience(self) -> float:
        """Returns the time that a call at the end of the lease is worth."""
        useful = max(self.deadline - _clock.now(), 1)
        return min(useful, self._caller.settings.timeout)

    def _end(self, why: str) -> bool:
        with self._mutex:
            first = not self.ended
            self.ended = self.ended or why
        return first


class Keeper:
    """Keeps the leases of a client alive. Its jobs run only while there are leases."""

    def __init__(self, caller: Caller) -> None:
        self.caller = caller
        self._mutex = threading.RLock()
        self._leases: list[Lease] = []
        self._running: set[str] = set()

    async def grant(self, ttl: int, patience: float | None = None) -> Lease:
        """Returns a new lease. Those of failed attempts have no keys, and expire."""
        program = os.path.basename(sys.argv[0]) if sys.argv else "python"
        name = f"{socket.gethostname()} {program}[{os.getpid()}]".encode("ascii", "replace").decode()
        post = self.caller.post("lease/grant", {"TTL": ttl, "name": name[-256:]})

        async def attempt(url: str, headers: dict[str, str], timeout: float) -> Lease:
            sent = _clock.now()
            (granted,) = await post(url, headers, timeout)
            return Lease(self.caller, int(granted["ID"]), int(granted["TTL"]), sent)

        lease = await self.caller.retry_in_turn(attempt, patience)
        with self._mutex:
            self.caller.check_open()
            self._leases.append(lease)
            for job, run in ("deadlines", self._watch_deadlines), ("renewals", self._renew_all):
                if job not in self._running:
                    # An eager task can end before spawn returns.
                    self._running.add(job)
                    try:
                        self.caller.runtime.spawn(job, run)
                    except BaseException:
                        self._running.discard(job)
                        lease.lose("its renewals could not start")
                        raise
        return lease

    def mine(self, number: int) -> bool:
        """Reports whether the current thread or task holds a key with that lease."""
        actor = self.caller.runtime.actor()
        with self._mutex:
            return any(lease.id == number and lease.created and lease.actor is actor for lease in self._leases)

    def close(self) -> None:
        """Tells the owners of all leases that nobody renews them any more."""
        with self._mutex:
            leases = list(self._leases)
        for lease in leases:
            lease.lose("its client was closed")

    def _work(self, job: str) -> list[Lease]:
        """Returns the leases that have not ended. If there are none, the job must return."""
        if self.caller.inherited:
            return []
        with self._mutex:
            self._leases = [lease for lease in self._leases if not lease.ended]
            if not self._leases:
                self._running.discard(job)
            return list(self._leases)

    async def _watch_deadlines(self) -> None:
        timer = self.caller.runtime.signal()
        while leases := self._work("deadlines"):
            first = min((lease.deadline for lease in leases if lease.valid()), default=0)
            await timer.sleep(min(first - _clock.now(), _TICK))

    async def _renew_all(self) -> None:
        timer = self.caller.runtime.signal()
        while leases := self._work("renewals"):
            due = [lease for lease in leases if lease.due <= _clock.now() and lease.valid()]
            if not due:
                await timer.sleep(_TICK)
                continue
            due.sort(key=lambda lease: lease.deadline)
            # While an attempt waits for a frozen member, the shortest lease must not run out.
            timeout = min(min(lease.ttl for lease in leases) / 6, 2 * ATTEMPT_TIMEOUT)
            await self._renew(due[:BATCH], timeout)

    async def _renew(self, leases: list[Lease], timeout: float) -> None:
        """Renews leases, or plans the next try."""
        try:
            await self._confirm(leases, timeout)
        except Refused as error:
            if len(leases) == 1:
                leases[0].refusal = f"the cluster refuses to renew it: {error}"
                leases[0].due = _clock.now() + timeout
                return
            # The refusal may concern only one of the leases, or the size of the batch.
            half = len(leases) // 2
            await self._renew(leases[:half], timeout)
            await self._renew(leases[half:], timeout)
        except Exception as error:
            if not isinstance(error, Error):
                log.exception("cannot renew leases")
            for lease in leases:
                lease.due = _clock.now() + _TICK

    async def _confirm(self, leases: list[Lease], timeout: float) -> None:
        sent = _clock.now()
        renew = self.caller.post("lease/keepalive", *({"ID": lease.id} for lease in leases))
        results = await self.caller.retry(renew, 4 * timeout, timeout)
        alive = {int(result["ID"]) for result in results if int(result.get("TTL", 0)) > 0}
        for lease in leases:
            if lease.id not in alive:
                lease.lose("its lease has expired or was revoked")
        await self.verify([lease for lease in leases if lease.created and not lease.ended], 4 * timeout, timeout)
        for lease in leases:
            if lease.valid():
                lease.extend(sent)

    async def verify(self, leases: list[Lease], patience: float, timeout: float = ATTEMPT_TIMEOUT) -> None:
        """Reads the keys of leases, ends the leases whose key is gone, and repairs the other keys."""
        if not leases:
            return
        read = self.caller.post("kv/txn", {"success": [{"request_range": span(lease.key)} for lease in leases]})
        (response,) = await self.caller.retry(read, patience, timeout)
        repairs = []
        for lease, result in zip(leases, response["responses"], strict=True):
            if creation(result) != lease.created:
                lease.lose(KEY_GONE)
                continue
            (kv,) = result["response_range"]["kvs"]
            if put := lease.repair(kv):
                unchanged = span(lease.key) | {"target": "MOD", "mod_revision": kv["mod_revision"]}
                repairs.append({"compare": [unchanged], "success": [{"request_put": span(lease.key) | put}]})
        # After a failure, the next renewal tries again.
        with contextlib.suppress(Error):
            for repair in repairs:
                await self.caller.retry(self.caller.post("kv/txn", repair), timeout, timeout)
