"""Locks, semaphores and elections, in the same queues as those of all other clients.

Each acquisition has a lease of its own, and a release revokes that lease. So a request that arrives late can neither
create a key that nobody owns, nor release a later lock.

A waiter writes its key itself, and then asks a member to wait for it. That request has a short timeout, because the
member may be frozen. A member deletes only keys that it has created, so the waiter keeps its place between requests.
"""

import contextlib
from collections.abc import Callable
from dataclasses import dataclass

from . import _clock, _keys
from ._calls import ATTEMPT_TIMEOUT, Caller
from ._errors import Error, LockBusy, LockConflict, LockLost, Refused, Unavailable, UnknownOutcome, naming
from ._http import Message
from ._keys import Data, Entry, encode, raw, span
from ._leases import KEY_GONE, Keeper, Lease
from ._runtime import check_callback, log, notify

OnLost = Callable[[LockLost], object]

_MODE_MARK = b"\0coordd-lock"
_MAX_POLL = 5.0


@dataclass(frozen=True)
class Claim:
    """A request for a lock."""

    name: str
    ttl: int
    timeout: float | None
    on_lost: OnLost | None
    limit: int = 1
    value: Data = b""

    def __post_init__(self) -> None:
        _keys.seconds(self.ttl)
        _check_value(self.value)
        check_callback("on_lost", self.on_lost)
        if not isinstance(self.name, str) or not self.name:
            raise ValueError("the name of a lock must be a str that is not empty")
        if not isinstance(self.limit, int) or self.limit < 1:
            raise ValueError("the limit of a semaphore must be a whole number, and at least 1")
        if self.timeout is not None and not (isinstance(self.timeout, int | float) and self.timeout >= 0):
            raise ValueError("timeout must be 0 to try once, a number of seconds, or None to wait without a limit")


def _check_value(value: Data) -> None:
    if raw(value).startswith(_MODE_MARK):
        raise ValueError(f"the value of a candidate must not begin with {_MODE_MARK!r}, which marks shared locks")


class Tenure:
    """An acquired lock."""

    def __init__(self, keeper: Keeper, claim: Claim, lease: Lease) -> None:
        self.caller = keeper.caller
        self.claim = claim
        self.lease = lease
        self._keeper = keeper

    def report_loss(self, set_event: Callable[[], None]) -> None:
        """Arranges that a loss sets an event, and then starts the user's callback."""
        self.lease.on_loss(set_event)
        if on_lost := self.claim.on_lost:
            self.lease.on_loss(lambda: self.caller.runtime.detach("on_lost", lambda: notify(on_lost, self.loss())))

    def loss(self) -> LockLost | None:
        """Returns the exception that says why the lock is not held, or None if it is."""
        if self.caller.inherited:
            return LockLost(f"the lock {self.claim.name} belongs to the parent of this process")
        if self.lease.valid():
            return None
        return LockLost(f"the lock {self.claim.name} is no longer held: {self.lease.ended}")

    def check(self) -> None:
        """Raises LockLost unless the lock is held."""
        if loss := self.loss():
            raise loss

    async def transact(self, conditions: list[Message], operation: Message) -> Message:
        """Implements _keys.Writer, with the further condition that the holder's key still exists."""
        self.check()
        fence = span(self.lease.key) | {"target": "CREATE", "create_revision": self.lease.created}
        request = {
            "compare": [fence, *conditions],
            "success": [operation],
            "failure": [_keys.read_creation(self.lease.key)],
        }
        response = await self.caller.write("kv/txn", request)
        if not response.get("succeeded") and _keys.creation(response["responses"][0]) != self.lease.created:
            self.lease.lose(KEY_GONE)
            self.check()
        return response

    async def put(self, key: Data, value: Data, ttl: int | None, if_revision: int | None) -> int:
        """Implements Held.put."""
        name = self.claim.name
        if raw(key).startswith(raw(name + "/")):
            raise ValueError(f"the key {key!r} would block the lock {name} forever: use a name such as {name}.result")
        return await _keys.put(self, key, value, ttl, if_revision)

    async def delete(self, key: Data, prefix: bool, if_revision: int | None) -> int:
        """Implements Held.delete."""
        own = self.lease.key
        if own == raw(key) or (prefix and own.startswith(raw(key))):
            raise ValueError(f"deleting {key!r} would release the lock {self.claim.name}: keep data at another prefix")
        return await _keys.delete(self, key, prefix, if_revision)

    async def proclaim(self, value: Data) -> None:
        """Implements Held.proclaim."""
        _check_value(value)
        if self.claim.limit > 1:
            raise ValueError("the holder of a semaphore has no value")
        put = span(self.lease.key) | {"value": encode(value), "ignore_lease": True}
        self.lease.proclaimed = None
        proclaimed = _keys.revision_of(await self.transact([], {"request_put": put})), encode(value)
        # The responses to concurrent calls can arrive in any order.
        self.lease.proclaimed = max(proclaimed, self.lease.proclaimed or proclaimed)

    async def release(self) -> LockLost | None:
        """Releases the lock, and returns the exception for a loss before this call."""
        if self.caller.inherited:
            return None
        try:
            if loss := self.loss():
                return loss
            # The key may have been deleted since the last renewal. Without an answer, the deadline above decides.
            with contextlib.suppress(Error):
                await self._keeper.verify([self.lease], self.lease.patience())
                return self.loss()
            return None
        finally:
            await self.lease.revoke()


class Waiter:
    """One acquisition of a lock."""

    def __init__(self, keeper: Keeper, claim: Claim) -> None:
        self._keeper = keeper
        self._caller = keeper.caller
        self._claim = claim
        self._deadline = _clock.after(claim.timeout)
        self._obstacle = ""

    async def acquire(self) -> Tenure:
        """Waits for the lock. If the lease ends meanwhile, it queues again with a new one."""
        reported = ""
        while True:
            try:
                with naming("queue for a lock below", self._claim.name + "/"):
                    return await self._queue()
            except (Unavailable, UnknownOutcome) as error:
                problem = str(error.__cause__ or error)
            except Refused as error:
                if error.reason in ("lease_not_found", "session_expired"):
                    problem = KEY_GONE
                # A full disk is an outage too, and the cluster recovers as soon as there is room.
                elif error.reason == "no_space" and _clock.now() < self._deadline:
                    problem = str(error)
                else:
                    raise
            self._caller.check_open()
            if _clock.now() >= self._deadline:
                raise Unavailable(f"cannot acquire the lock {self._claim.name}: {problem}")
            if problem != reported:
                log.warning("queuing again for the lock %s: %s", self._claim.name, problem)
            reported = problem
            await self._caller.pause(0.2)

    def _patience(self) -> float:
        """Returns the time for one call. Even a try has enough to pass a frozen member."""
        return min(max(self._deadline - _clock.now(), 2.5 * ATTEMPT_TIMEOUT), self._caller.settings.timeout)

    async def _queue(self) -> Tenure:
        lease = await self._keeper.grant(int(self._claim.ttl), self._patience())
        try:
            lease.key = raw(f"{self._claim.name}/{lease.id:x}")
            token = await self._enqueue(lease)
            while not token and lease.valid():
                token = await self._wait(lease)
            if not lease.valid():
                raise Unavailable(lease.ended)
            lease.created = token
            return Tenure(self._keeper, self._claim, lease)
        except GeneratorExit:
            # The event loop is gone, so the lease must expire.
            raise
        except BaseException:
            await lease.revoke()
            raise

    async def _enqueue(self, lease: Lease) -> int:
        """Writes the key. It returns the fencing token if the queue has no other key, and otherwise 0."""
        claim = self._claim
        value = claim.value if claim.limit == 1 else b"%s limit=%d" % (_MODE_MARK, claim.limit)
        operations = [
            {"request_put": span(lease.key) | {"value": encode(value), "lease": lease.id}},
            {"request_range": span(claim.name + "/", True) | {"limit": 2, "keys_only": True}},
        ]
        response = await self._caller.write("kv/txn", {"success": operations}, self._patience())
        queue = response["responses"][1]["response_range"]["kvs"]
        return int(queue[0]["create_revision"]) if len(queue) == 1 else 0

    async def _wait(self, lease: Lease) -> int:
        """Waits for a while. It returns the fencing token, or 0 if the lock is not held yet."""
        claim = self._claim
        request = {"name": encode(claim.name), "lease": lease.id}
        timeout = min(self._deadline - _clock.now(), lease.ttl / 2, _MAX_POLL)
        if timeout <= 0:
            return await self._try(request)
        if claim.limit > 1:
            if held := await self._caller.poll("lock/lock", request | {"limit": claim.limit}, timeout):
                return int(held["fencing_token"])
        # A campaign without a value is an ordinary lock, but does not write the key again with each repetition.
        elif won := await self._caller.poll("election/campaign", request | {"value": encode(claim.value)}, timeout):
            return int(won["leader"]["rev"])
        await self._inspect_holder()
        return 0

    async def _try(self, request: Message) -> int:
        """Asks without waiting. Only this answer proves that the lock is busy, and not the member frozen."""
        request = request | {"limit": self._claim.limit, "try": True}
        response = await self._caller.call("lock/lock", request, self._patience())
        if response.get("acquired"):
            return int(response["fencing_token"])
        await self._inspect_holder()
        raise LockBusy(self._obstacle or f"others hold the lock {self._claim.name}")

    async def _inspect_holder(self) -> None:
        """Warns if the first key of the queue will not go away, and raises LockConflict if it has another limit."""
        claim = self._claim
        try:
            first = await leader(self._caller, claim.name, self._patience())
        except Error:
            return
        if not first:
            return
        obstacle = ""
        if not (first.lease and first.key.endswith(f"/{first.lease:x}")):
            obstacle = f"the key {first.key!r} is data, but blocks the lock: use a name that has no keys below it"
        elif claim.limit == 1 and self._keeper.mine(first.lease):
            obstacle = f"this thread or task already holds the lock {claim.name}, which is not reentrant"
        # A member compares the limits for a request that waits, but not for a try whose key exists.
        elif claim.limit > 1 and b"limit=%d" % claim.limit not in first.value.split():
            raise LockConflict(f"others hold {claim.name} with another limit than {claim.limit}", "lock_mixed_limits")
        if obstacle and obstacle != self._obstacle:
            log.warning("%s", obstacle)
        self._obstacle = obstacle


async def leader(caller: Caller, name: str, patience: float | None = None) -> Entry | None:
    """Implements Client.leader."""
    try:
        response = await caller.call("election/leader", {"name": encode(name)}, patience)
    except Refused as error:
        if error.reason == "election_no_leader":
            return None
        raise
    return Entry(**_keys.fields(response["kv"]))
