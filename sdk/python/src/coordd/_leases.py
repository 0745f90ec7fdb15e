"""Leases, their renewal, and the holder's own deadline.

A lease lives for at least its TTL after a successful renewal was sent. Its owner relies on it for 7/8 of that time. A
renewal counts only if a linearizable read then finds the lease's key, which somebody may have deleted, and which a
restored cluster may lack. A lease that has ended here never becomes valid again, even if a late response arrives.

One task renews all leases of a client in batches. The engine's tick compares their deadlines with the clock, so that no
member, name server or callback can delay the news of a loss.

Any thread may call valid and lose, which record the end in one step. Everything else belongs to the engine.
"""

import contextlib
import os
import socket
import sys
from collections.abc import Callable

from . import _clock
from ._calls import ATTEMPT_TIMEOUT, Attempt, Caller
from ._engine import TICK, Task
from ._errors import Error, Refused
from ._http import Message
from ._keys import creation, first, span, unchanged
from ._log import log
from ._waits import Wait

DEFAULT_TTL = 10

# By default, a transaction may have twice as many operations.
BATCH = 64

# Even a long lease is renewed this often, so that its owner notices a revocation or a frozen member.
_MAX_INTERVAL = 2.5

KEY_GONE = "its key was deleted, or its lease has ended"
_RELEASED = "it was released"


def process_name() -> str:
    """Returns the name under which "coordd locks" shows this process."""
    program = os.path.basename(sys.argv[0]) if sys.argv else "python"
    return f"{socket.gethostname()} {program}[{os.getpid()}]".encode("ascii", "replace").decode()[-256:]


class Lease:
    """A lease with at most one key."""

    def __init__(self, caller: Caller, number: int, ttl: int, sent: float) -> None:
        self.id = number
        self.ttl = ttl
        self.key = b""
        # This is the thread or the task of asyncio that holds a lock with the lease.
        self.holder: object = None
        # This is the create revision of the key, or 0 until the key is written.
        self.created = 0
        # These are the revision and the encoded value of a leader's last proclamation.
        self.proclaimed: tuple[int, str] | None = None
        # These are the revision and the encoded value of a registration's last update.
        self.updated: tuple[int, str] | None = None
        self.refusal = ""
        self._caller = caller
        self._ends: dict[str, str] = {}
        self._listeners: list[Callable[[], object]] = []
        self._revocation: Task[None] | None = None
        self.extend(sent)

    @property
    def ended(self) -> str:
        """The first reason why the lease is no longer valid, or an empty text."""
        return self._ends.get("why", "")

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

    def on_loss(self, listener: Callable[[], object]) -> None:
        """Lets the engine call a function once if the lease is lost, or was lost before. It must not block."""
        self._listeners.append(listener)
        self.announce()

    def lose(self, why: str) -> None:
        """Ends the renewals. It revokes nothing, because the owner may still work."""
        self._ends.setdefault("why", why)
        self._caller.engine.submit(self.announce)

    def announce(self) -> None:
        """Calls the remaining listeners if the lease is lost."""
        while self._listeners and self.ended not in ("", _RELEASED):
            self._listeners.pop(0)()

    def repair(self, kv: Message) -> Message | None:
        """Returns the fields of a put that repairs the key, or None if the key is intact."""
        # A restore can keep the lease and the key, but bring an earlier value back.
        if updated := self.updated:
            revision, value = updated
            if int(kv["mod_revision"]) < revision:
                return {"lease": self.id, "value": value}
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
        self._ends.setdefault("why", _RELEASED)
        self._revocation = self._revocation or self._caller.shield(self._revoke())
        self.announce()
        self._listeners.clear()
        await self._revocation.done.until()

    async def _revoke(self) -> None:
        attempt = self._caller.post("lease/revoke", {"ID": self.id})
        try:
            await self._caller.retry_in_turn(attempt, self.patience(), cleanup=True)
        except Error as error:
            if not (isinstance(error, Refused) and error.reason == "lease_not_found"):
                log.info("cannot revoke the lease %x, which expires in about %d s: %s", self.id, self.ttl, error)

    def patience(self) -> float:
        """Returns the time that a call at the end of the lease is worth."""
        useful = max(self.deadline - _clock.now(), 1)
        return min(useful, self._caller.settings.timeout)


class Keeper:
    """Keeps the leases of a client alive. Its task runs only while there are leases."""

    def __init__(self, caller: Caller) -> None:
        self.caller = caller
        self._leases: list[Lease] = []
        self._renewing = False

    async def grant(self, ttl: int, patience: float | None = None) -> Lease:
        """Returns a new lease. Those of failed attempts have no keys, and expire."""
        post = self.caller.post("lease/grant", {"TTL": ttl, "name": process_name()})

        async def attempt(url: str, headers: dict[str, str], timeout: float) -> Lease:
            sent = _clock.now()
            (granted,) = await post(url, headers, timeout)
            return Lease(self.caller, int(granted["ID"]), int(granted["TTL"]), sent)

        lease = await self.caller.retry_in_turn(attempt, patience)
        self._leases.append(lease)
        if not self._renewing:
            self.caller.engine.spawn(self._renew_all())
        return lease

    def holds(self, holder: object, number: int) -> bool:
        """Reports whether a thread or a task holds a lock with a lease."""
        return any(lease.id == number and lease.holder is holder for lease in self._leases)

    def tick(self) -> None:
        """Tells the owners of the leases that have ended, and forgets those leases."""
        ended = {lease for lease in self._leases if not lease.valid()}
        self._leases = [lease for lease in self._leases if lease not in ended]
        for lease in ended:
            lease.announce()

    def close(self) -> None:
        """Tells the owners of all leases that nobody renews them any more."""
        for lease in self._leases:
            lease.lose("its client was closed")
        self.tick()

    async def _renew_all(self) -> None:
        self.caller.scope.join()
        self._renewing = True
        try:
            while leases := self._leases:
                now = _clock.now()
                due = [lease for lease in leases if lease.due <= now and lease.valid()]
                if not due:
                    await Wait(now + TICK)
                    continue
                due.sort(key=lambda lease: lease.deadline)
                # While an attempt waits for a frozen member, the shortest lease must not run out.
                timeout = min(min(lease.ttl for lease in leases) / 6, 2 * ATTEMPT_TIMEOUT)
                await self._renew(due[:BATCH], timeout)
        finally:
            self._renewing = False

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
                log.error("cannot renew leases", cause=error)
            for lease in leases:
                lease.due = _clock.now() + TICK

    async def _confirm(self, leases: list[Lease], timeout: float) -> None:
        sent = _clock.now()
        renew = self.caller.post("lease/keepalive", *({"ID": lease.id} for lease in leases))
        results = await self.caller.retry(renew, 4 * timeout, timeout)
        alive = {int(result["ID"]) for result in results if int(result.get("TTL", 0)) > 0}
        for lease in leases:
            if lease.id not in alive:
                lease.lose("its lease has expired or was revoked")
        if keyed := [lease for lease in leases if lease.created and not lease.ended]:
            (response,) = await self.caller.retry(self._read(keyed), 4 * timeout, timeout)
            await self._repair(self._compare(keyed, response), timeout)
        for lease in leases:
            if lease.valid():
                lease.extend(sent)

    async def verify(self, lease: Lease) -> None:
        """Ends a lease if its key is gone, as the first step of a release."""
        (response,) = await self.caller.retry_in_turn(self._read([lease]), lease.patience(), cleanup=True)
        await self._repair(self._compare([lease], response), ATTEMPT_TIMEOUT)

    def _read(self, leases: list[Lease]) -> Attempt[list[Message]]:
        return self.caller.post("kv/txn", {"success": [{"request_range": span(lease.key)} for lease in leases]})

    def _compare(self, leases: list[Lease], response: Message) -> list[Message]:
        """Ends the leases whose key is gone, and returns the transactions that repair the other keys."""
        repairs = []
        for lease, result in zip(leases, response["responses"], strict=True):
            kv = first(result)
            if creation(result) != lease.created:
                lease.lose(KEY_GONE)
            elif put := lease.repair(kv):
                operation = {"request_put": span(lease.key) | put}
                repairs.append({"compare": [unchanged(lease.key, kv["mod_revision"])], "success": [operation]})
        return repairs

    async def _repair(self, repairs: list[Message], timeout: float) -> None:
        # After a failure, the next renewal tries again.
        with contextlib.suppress(Error):
            for repair in repairs:
                await self.caller.retry(self.caller.post("kv/txn", repair), timeout, timeout, cleanup=True)
