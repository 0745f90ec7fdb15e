"""Keys that exist while their process lives."""

import contextlib

from ._errors import Closed, Error, naming
from ._keys import Data, creation, encode, raw, read_creation, seconds, span
from ._leases import Keeper, Lease
from ._runtime import log


class Presence:
    """A key with a lease. After a loss, a background job writes the key again with a new lease."""

    def __init__(self, keeper: Keeper, key: Data, value: Data, ttl: int, group: set["Presence"]) -> None:
        self._keeper = keeper
        self._caller = keeper.caller
        self._key = key
        self._put = span(key) | {"value": encode(value)}
        self._ttl = seconds(ttl)
        self._group = group
        self._lease: Lease | None = None
        self._closed = False

    async def open(self) -> None:
        """Writes the key, and joins the group that the client closes at its end."""
        with naming("register", self._key):
            await self._write()
        self._group.add(self)

    async def close(self) -> None:
        """Deletes the key, unless somebody else has written it since."""
        if self._closed or self._caller.inherited:
            return
        self._closed = True
        self._group.discard(self)
        if self._lease:
            await self._lease.revoke()

    async def _write(self) -> None:
        lease = await self._keeper.grant(self._ttl)
        try:
            operations = [{"request_put": self._put | {"lease": lease.id}}, read_creation(self._key)]
            response = await self._caller.write("kv/txn", {"success": operations})
            lease.key = raw(self._key)
            lease.created = creation(response["responses"][1])
            # In this order, either close sees the lease, or this call sees that close has run.
            self._lease = lease
            if self._closed:
                raise Closed("the registration is closed")
        except BaseException:
            await lease.revoke()
            raise
        lease.on_loss(lambda: self._caller.runtime.spawn("register", lambda: self._restore(lease.ended)))

    async def _restore(self, why: str) -> None:
        with contextlib.suppress(Closed):
            while not self._closed and not self._caller.closed:
                log.warning("registering %r again: %s", self._key, why)
                try:
                    return await self._write()
                except Error as error:
                    why = str(error)
                await self._caller.pause(2)
