"""Keys that exist while their process lives.

One task writes the key, so the registration's values reach the cluster in order. An update is a compare-and-swap, so
an attempt that arrives late cannot bring an older value back.
"""

from dataclasses import dataclass

from . import _clock
from ._core import Core
from ._engine import Interrupted, Scope
from ._errors import Closed, CompareFailed, Error, Refused, UnknownOutcome, naming
from ._keys import Data, creation, encode, first, raw, read_creation, revision_of, seconds, span, unchanged
from ._leases import KEY_GONE, Lease
from ._log import log
from ._waits import Flag


@dataclass(eq=False)
class _Update:
    """A value that the cluster does not have yet."""

    value: str
    awaited: bool = True
    refusal: Error | None = None


class Presence:
    """A key with a lease. After a loss, a task writes the key again with a new lease."""

    def __init__(self, core: Core, key: Data, value: Data, ttl: int) -> None:
        self.key = key
        self._keeper = core.keeper
        self._caller = core.caller
        self._span = span(key)
        self._value = encode(value)
        self._ttl = seconds(ttl)
        self._scope = Scope(core.engine, core.caller.scope)
        self._update: _Update | None = None
        self._news = Flag()
        self._settled = Flag()

    async def open(self) -> None:
        """Writes the key, and starts the task."""
        self._scope.join()
        with naming("register", self.key):
            lease = await self._create(self._value)
        self._caller.engine.spawn(self._keep(lease))

    async def update(self, value: Data) -> None:
        """Implements Registration.update."""
        self._scope.join()
        update = self._update = _Update(encode(value))
        self._news.set()
        try:
            settled = await self._settled.until(_clock.after(self._caller.settings.timeout))
        finally:
            update.awaited = False
        if update.refusal:
            with naming("update", self.key):
                raise update.refusal
        if not settled:
            problem = f"no member has confirmed the new value of {self.key!r} yet, and the client keeps trying"
            raise UnknownOutcome(self._caller.explain(problem))

    async def close(self) -> None:
        """Deletes the key, unless somebody else has written it since."""
        await self._scope.end(Closed("the registration is closed"))

    async def _keep(self, lease: Lease) -> None:
        try:
            self._scope.join()
            while True:
                self._news.clear()
                if self._update or not lease.valid():
                    lease = await self._write(lease)
                else:
                    await self._news.until()
        except (Exception, Interrupted):
            await lease.revoke()
            raise

    async def _write(self, lease: Lease) -> Lease:
        """Makes one try to give the cluster the wanted state, and returns the lease of the key."""
        update = self._update
        value = update.value if update else self._value
        try:
            if not lease.valid():
                log.warning("registering %r again: %s", self.key, lease.ended)
                lease = await self._create(value)
            elif not await self._swap(lease, value):
                return lease
            self._value = value
        except CompareFailed as error:
            self._value = value
            if update:
                update.refusal = error
        except Closed:
            raise
        except Error as error:
            if isinstance(error, Refused) and error.reason == "lease_not_found":
                lease.lose(KEY_GONE)
                return lease
            if not (isinstance(error, Refused) and update and update.awaited):
                log.warning("cannot write the registration %r, and keeps trying: %s", self.key, error)
                await self._caller.pause(2)
                return lease
            update.refusal = error
        if update is self._update:
            self._update = None
            self._settled.set()
            self._settled = Flag()
        return lease

    async def _create(self, value: str) -> Lease:
        lease = await self._keeper.grant(self._ttl)
        try:
            operations = [{"request_put": self._span | {"value": value, "lease": lease.id}}, read_creation(self.key)]
            response = await self._caller.write("kv/txn", {"success": operations})
        except (Exception, Interrupted):
            await lease.revoke()
            raise
        lease.key = raw(self.key)
        lease.created = creation(response["responses"][1])
        lease.on_loss(self._news.set)
        return lease

    async def _swap(self, lease: Lease, value: str) -> bool:
        """Changes the value, and reports whether that is done. It raises CompareFailed after a takeover."""
        (result,) = (await self._caller.call("kv/txn", {"success": [{"request_range": self._span}]}))["responses"]
        kv = first(result)
        if creation(result) != lease.created:
            lease.lose(KEY_GONE)
            return False
        if int(kv.get("lease", lease.id)) != lease.id:
            raise CompareFailed(f"another registration has taken over {self.key!r}: give each instance its own key")
        put = {"request_put": self._span | {"value": value, "lease": lease.id}}
        request = {"compare": [unchanged(self.key, kv["mod_revision"])], "success": [put]}
        response = await self._caller.write("kv/txn", request)
        if not response.get("succeeded"):
            return False
        lease.updated = revision_of(response), value
        return True
