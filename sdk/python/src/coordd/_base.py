"""What the public classes for threads and for asyncio have in common."""

import os
import sys
import threading
import warnings
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from typing import Generic, TypeVar

from . import _clock
from ._calls import Caller
from ._errors import LockLost
from ._http import Message
from ._keys import Data
from ._leases import DEFAULT_TTL, Keeper
from ._locks import Claim, OnLost, Tenure, Waiter
from ._register import Presence
from ._runtime import Runtime
from ._settings import Certificates, File, Settings, resolve

L = TypeVar("L")


class Core:
    """The state of a client in one process."""

    def __init__(self, settings: Settings, runtime: Runtime) -> None:
        self.caller = Caller(settings, runtime)
        self.keeper = Keeper(self.caller)
        self._presences: set[Presence] = set()

    async def transact(self, conditions: list[Message], operation: Message) -> Message:
        """Implements _keys.Writer."""
        return await self.caller.write("kv/txn", {"compare": conditions, "success": [operation]})

    async def register(self, key: Data, value: Data, ttl: int) -> Presence:
        """Implements Client.register."""
        presence = Presence(self.keeper, key, value, ttl, self._presences)
        await presence.open()
        return presence

    async def close(self) -> None:
        """Implements Client.close."""
        # Without a cluster, each registration would take its own timeout. Those that remain expire.
        deadline = _clock.after(self.caller.settings.timeout)
        try:
            for presence in self._presences.copy():
                if _clock.now() < deadline:
                    await presence.close()
        finally:
            self.caller.close()
            self.keeper.close()
            await self.caller.runtime.close()


class BaseClient(ABC, Generic[L]):
    """The part of a client that never waits. L is its class of locks."""

    def __init__(
        self,
        endpoints: str | Sequence[str] | None = None,
        *,
        credentials: File | None = None,
        cacert: File | None = None,
        cert: File | None = None,
        key: File | None = None,
        user: str | None = None,
        password: str | None = None,
        timeout: float = 10,
    ) -> None:
        """Checks the settings. The client connects with its first call.

        endpoints are the addresses of all members. credentials is a folder from "coordd credentials", and cacert, cert
        and key are PEM files instead of those in that folder. The files may be renewed at any time. Each of these
        arguments, user and password default to the CLI's variable, such as COORDD_ENDPOINTS.

        timeout is the number of seconds for which a call tries one member after another.
        """
        self._settings = resolve(endpoints, Certificates(credentials, cacert, cert, key), user, password, timeout)
        # A forked child gets its own core. It keeps that of its parent, whose finalizers must not run.
        self._cores: dict[int, Core] = {}

    def lock(
        self, name: str, *, timeout: float | None = None, ttl: int = DEFAULT_TTL, on_lost: OnLost | None = None
    ) -> L:
        """Returns a lock for a with statement. It is not reentrant, and waiters get it in order.

        If others still hold the lock after timeout seconds, the statement raises LockBusy. 0 tries once. None waits
        without a limit, also through outages. A crashed holder blocks the others for about ttl seconds.

        If the lock is lost, on_lost gets the LockLost in a thread or task of its own, and must stop the work.
        """
        return self._lock(Claim(name, ttl, timeout, on_lost))

    def semaphore(
        self,
        name: str,
        limit: int,
        *,
        timeout: float | None = None,
        ttl: int = DEFAULT_TTL,
        on_lost: OnLost | None = None,
    ) -> L:
        """Returns a lock with up to limit holders. All callers must use the same limit. See lock for the rest."""
        return self._lock(Claim(name, ttl, timeout, on_lost, limit=limit))

    def election(
        self,
        name: str,
        value: Data,
        *,
        timeout: float | None = None,
        ttl: int = DEFAULT_TTL,
        on_lost: OnLost | None = None,
    ) -> L:
        """Returns a lock whose holder is the leader. Others read its value with leader. See lock for the rest."""
        return self._lock(Claim(name, ttl, timeout, on_lost, value=value))

    def _core(self) -> Core:
        pid = os.getpid()
        return self._cores.get(pid) or self._cores.setdefault(pid, Core(self._settings, self._runtime()))

    @abstractmethod
    def _runtime(self) -> Runtime: ...

    @abstractmethod
    def _lock(self, claim: Claim) -> L: ...


class BaseLock:
    """A lock that has one acquisition at a time."""

    def __init__(self, core: Callable[[], Core], claim: Claim) -> None:
        self._core = core
        self._claim = claim
        self._in_use = threading.Lock()
        self._held: tuple[Tenure, Callable[[], None]] | None = None
        self._used = False

    def __del__(self) -> None:
        # A global lock that this run has not needed is no mistake.
        if not self._used and not sys.is_finalizing():
            problem = f"the lock {self._claim.name} was never acquired: use it in a with statement"
            warnings.warn(problem, RuntimeWarning, stacklevel=2)

    def _check_acquired(self) -> None:
        if not self._held:
            raise RuntimeError(f"this object does not hold the lock {self._claim.name}, so it cannot release it")

    async def _acquire(self, set_lost: Callable[[], None]) -> Tenure:
        self._used = True
        if not self._in_use.acquire(blocking=False):
            raise RuntimeError(f"this object for the lock {self._claim.name} is in use: get another from the client")
        try:
            tenure = await Waiter(self._core().keeper, self._claim).acquire()
        except BaseException:
            self._in_use.release()
            raise
        self._held = tenure, set_lost
        tenure.report_loss(set_lost)
        return tenure

    async def _release(self) -> LockLost | None:
        if not self._held:
            return None
        tenure, set_lost = self._held
        self._held = None
        try:
            if not tenure.caller.inherited:
                set_lost()
            return await tenure.release()
        finally:
            self._in_use.release()


class BaseHeld:
    """The part of an acquired lock that never waits."""

    def __init__(self, tenure: Tenure) -> None:
        self._tenure = tenure

    @property
    def token(self) -> int:
        """The fencing token, which is greater than those of all earlier holders."""
        return self._tenure.lease.created

    @property
    def key(self) -> str:
        """The holder's key in the queue of the lock."""
        return self._tenure.lease.key.decode(errors="surrogateescape")

    @property
    def lease(self) -> int:
        """The id of the lock's lease."""
        return self._tenure.lease.id

    @property
    def remaining(self) -> float:
        """The seconds until the holder's deadline, which each renewal extends. It is 0 if the lock is not held."""
        return 0 if self._tenure.loss() else max(self._tenure.lease.deadline - _clock.now(), 0)

    def check(self) -> None:
        """Raises LockLost if the lock is lost or released. It reads the clock, and asks no member."""
        self._tenure.check()
