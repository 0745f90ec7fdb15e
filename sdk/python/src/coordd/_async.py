"""The public classes for asyncio. Those in _sync describe the calls in full."""

import asyncio
import warnings
from collections.abc import AsyncIterator, Awaitable, Callable, Generator
from typing import Any, Generic, Self, TypeVar

from . import _keys, _locks
from ._base import BaseClient, BaseHeld, BaseLock, Core
from ._follow import BaseView, Follower, OnChange
from ._keys import PAGE_SIZE, Data, Entry
from ._leases import DEFAULT_TTL
from ._register import Presence
from ._tasks import Tasks
from ._watch import Event, Watcher


class _Closing:
    """A context manager that calls close at its end."""

    async def close(self) -> None:
        raise NotImplementedError

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


C = TypeVar("C", bound=_Closing)


class Opening(Generic[C]):
    """A result for either await or async with."""

    def __init__(self, start: Callable[[], Awaitable[C]]) -> None:
        self._start = start
        self._used = False

    def __del__(self) -> None:
        if not self._used:
            warnings.warn("watch, follow and register do nothing without await", RuntimeWarning, stacklevel=2)

    def __await__(self) -> Generator[Any, None, C]:
        self._used = True
        return self._start().__await__()

    async def __aenter__(self) -> C:
        self._opened = await self
        return self._opened

    async def __aexit__(self, *_: object) -> None:
        await self._opened.close()


class AsyncHeld(BaseHeld):
    """An acquired lock. Its writes are fenced: the cluster applies them only while the lock is held."""

    def __init__(self, tenure: _locks.Tenure, lost: asyncio.Event) -> None:
        super().__init__(tenure)
        self._lost = lost

    @property
    def lost(self) -> asyncio.Event:
        """An event that is set when the work must stop, because the lock is lost or released."""
        if self._tenure.caller.inherited:
            self._lost = asyncio.Event()
            self._lost.set()
        elif self._tenure.loss() and not self._lost.is_set():
            self._tenure.caller.runtime.call(self._lost.set)
        return self._lost

    async def put(self, key: Data, value: Data, *, ttl: int | None = None, if_revision: int | None = None) -> int:
        """Writes a key while the lock is held; see Held.put."""
        return await self._tenure.put(key, value, ttl, if_revision)

    async def delete(self, key: Data, *, prefix: bool = False, if_revision: int | None = None) -> int:
        """Deletes keys while the lock is held; see Held.delete."""
        return await self._tenure.delete(key, prefix, if_revision)

    async def proclaim(self, value: Data) -> None:
        """Changes the leader's value without a new election."""
        await self._tenure.proclaim(value)


class _Block:
    """The body of an async with statement, which a lost lock cancels in the manner of asyncio.timeout."""

    def __init__(self) -> None:
        task = asyncio.current_task()
        if task is None:
            raise RuntimeError("a lock of AsyncClient must be used in a task")
        self._task = task
        self._earlier = task.cancelling()
        self._inside = True
        self._cancelled = False

    def interrupt(self) -> None:
        """Cancels the block at its next await.

        The task itself may notice the loss, and leave the block without an await. An immediate cancellation would then
        hit the code after the block.
        """
        self._task.get_loop().call_soon(self._cancel)

    def leave(self) -> bool:
        """Ends the block, and reports whether the lock, and nothing else, has cancelled it."""
        self._inside = False
        return self._cancelled and self._task.uncancel() <= self._earlier

    def _cancel(self) -> None:
        if self._inside:
            self._cancelled = self._task.cancel()


class AsyncLock(BaseLock):
    """A lock, a semaphore or an election. If it is lost, async with cancels its block, and raises LockLost."""

    async def acquire(self) -> AsyncHeld:
        """Waits for the lock, in a program that cannot use async with. A loss then cancels nothing."""
        lost = asyncio.Event()
        return AsyncHeld(await self._acquire(lost.set), lost)

    async def release(self) -> None:
        """Releases the lock, and raises LockLost if it was lost before."""
        self._check_acquired()
        if loss := await self._release():
            raise loss

    async def __aenter__(self) -> AsyncHeld:
        block = _Block()
        held = await self.acquire()
        self._block = block
        held._tenure.lease.on_loss(block.interrupt)
        return held

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        interrupted = self._block.leave() and isinstance(error, asyncio.CancelledError)
        loss = await self._release()
        if loss and (error is None or interrupted):
            raise loss from error


class AsyncWatch(_Closing):
    """An iterator of events for one task. A cancelled wait loses no event."""

    def __init__(self, watcher: Watcher) -> None:
        self._watcher = watcher

    async def poll(self, timeout: float) -> Event | None:
        """Returns the next event, or None after timeout seconds. A reconnection can add a few seconds."""
        return await self._watcher.poll(timeout)

    async def close(self) -> None:
        """Ends the watch."""
        self._watcher.close()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Event:
        if event := await self._watcher.next():
            return event
        raise StopAsyncIteration


class OpeningWatch(Opening[AsyncWatch]):
    """A watch for await, async with or async for."""

    async def __aiter__(self) -> AsyncIterator[Event]:
        async with self as watch:
            async for event in watch:
                yield event


class AsyncView(BaseView, _Closing):
    """A mapping from whole keys to their entries, which a task keeps current."""

    async def wait(self, revision: int, timeout: float | None = None) -> bool:
        """Waits until the view has reached a revision, such as the result of a put, and reports whether it has."""
        return await self._follower.wait(revision, timeout)

    async def close(self) -> None:
        """Stops following the keys."""
        self._follower.close()


class AsyncRegistration(_Closing):
    """A key that exists while this process lives."""

    def __init__(self, presence: Presence) -> None:
        self._presence = presence

    async def close(self) -> None:
        """Deletes the key."""
        await self._presence.close()


class AsyncClient(BaseClient[AsyncLock], _Closing):
    """A client of one cluster, for the tasks of one event loop. Callbacks may be coroutine functions.

    The event loop renews the leases, so a program that blocks it loses its locks. A cancelled write may still be
    applied.
    """

    async def get(self, key: Data, *, revision: int = 0) -> Entry | None:
        """Returns a key, or None if it does not exist; see Client.get."""
        return await _keys.get(self._core().caller, key, revision)

    async def list(self, prefix: Data, *, revision: int = 0, page_size: int = PAGE_SIZE) -> AsyncIterator[Entry]:
        """Yields the keys with a prefix in order; see Client.list."""
        pages = _keys.Pages(self._core().caller, prefix, revision, page_size)
        while pages.more:
            for entry in await pages.next():
                yield entry

    async def put(self, key: Data, value: Data, *, ttl: int | None = None, if_revision: int | None = None) -> int:
        """Writes a key, and returns its new revision; see Client.put."""
        return await _keys.put(self._core(), key, value, ttl, if_revision)

    async def delete(self, key: Data, *, prefix: bool = False, if_revision: int | None = None) -> int:
        """Deletes keys, and returns their number; see Client.delete."""
        return await _keys.delete(self._core(), key, prefix, if_revision)

    def watch(self, key: Data, *, prefix: bool = False, revision: int = 0) -> OpeningWatch:
        """Starts a watch with await, async with or async for; see Client.watch."""

        async def start() -> AsyncWatch:
            watcher = Watcher(self._core().caller, key, prefix, revision)
            await watcher.open()
            return AsyncWatch(watcher)

        return OpeningWatch(start)

    def follow(self, prefix: Data, *, on_change: OnChange | None = None) -> Opening[AsyncView]:
        """Starts a view with await or async with; see Client.follow."""

        async def start() -> AsyncView:
            follower = Follower(self._core().caller, prefix, on_change)
            await follower.open()
            return AsyncView(follower)

        return Opening(start)

    def register(self, key: Data, value: Data, *, ttl: int = DEFAULT_TTL) -> Opening[AsyncRegistration]:
        """Registers a key with await or async with; see Client.register."""

        async def start() -> AsyncRegistration:
            return AsyncRegistration(await self._core().register(key, value, ttl))

        return Opening(start)

    async def leader(self, name: str) -> Entry | None:
        """Returns the key of an election's leader with its value, or None if nobody leads."""
        return await _locks.leader(self._core().caller, name)

    async def close(self) -> None:
        """Ends all watches, views and registrations; see Client.close."""
        await self._core().close()

    def _core(self) -> Core:
        core = super()._core()
        if not core.caller.runtime.current():
            raise RuntimeError("this AsyncClient belongs to another event loop: create one client for each loop")
        return core

    def _runtime(self) -> Tasks:
        return Tasks()

    def _lock(self, claim: _locks.Claim) -> AsyncLock:
        return AsyncLock(self._core, claim)
