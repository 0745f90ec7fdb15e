"""The public classes for threads."""

import inspect
import threading
from collections.abc import Iterator
from typing import Self

from . import _keys, _locks
from ._base import BaseClient, BaseHeld, BaseLock
from ._follow import BaseView, Follower, OnChange
from ._keys import PAGE_SIZE, Data, Entry
from ._leases import DEFAULT_TTL
from ._register import Presence
from ._threads import Threads, run
from ._watch import Event, Watcher


class _Closing:
    """A context manager that calls close at its end."""

    def close(self) -> None:
        raise NotImplementedError

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Held(BaseHeld):
    """An acquired lock. Its writes are fenced: the cluster applies them only while the lock is held."""

    def __init__(self, tenure: _locks.Tenure, lost: threading.Event) -> None:
        super().__init__(tenure)
        self._lost = lost

    @property
    def lost(self) -> threading.Event:
        """An event that is set when the work must stop, because the lock is lost or released."""
        if self._tenure.caller.inherited:
            self._lost = threading.Event()
        if self._tenure.loss():
            self._lost.set()
        return self._lost

    def put(self, key: Data, value: Data, *, ttl: int | None = None, if_revision: int | None = None) -> int:
        """Works like Client.put. If the lock is lost, it writes nothing, and raises LockLost."""
        return run(self._tenure.put(key, value, ttl, if_revision))

    def delete(self, key: Data, *, prefix: bool = False, if_revision: int | None = None) -> int:
        """Works like Client.delete. If the lock is lost, it deletes nothing, and raises LockLost."""
        return run(self._tenure.delete(key, prefix, if_revision))

    def proclaim(self, value: Data) -> None:
        """Changes the leader's value without a new election."""
        run(self._tenure.proclaim(value))


class Lock(BaseLock):
    """A lock, a semaphore or an election. If it is lost, the end of its with statement raises LockLost."""

    def acquire(self) -> Held:
        """Waits for the lock, in a program that cannot use a with statement."""
        lost = threading.Event()
        return Held(run(self._acquire(lost.set)), lost)

    def release(self) -> None:
        """Releases the lock, and raises LockLost if it was lost before."""
        self._check_acquired()
        if loss := run(self._release()):
            raise loss

    def __enter__(self) -> Held:
        return self.acquire()

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        loss = run(self._release())
        if loss and error is None:
            raise loss


class Watch(_Closing):
    """An iterator of events for one thread. Any thread may close it, which ends the iteration."""

    def __init__(self, watcher: Watcher) -> None:
        self._watcher = watcher

    def poll(self, timeout: float) -> Event | None:
        """Returns the next event, or None after timeout seconds. A reconnection can add a few seconds."""
        return run(self._watcher.poll(timeout))

    def close(self) -> None:
        """Ends the watch."""
        self._watcher.close()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Event:
        if event := run(self._watcher.next()):
            return event
        raise StopIteration


class View(BaseView, _Closing):
    """A mapping from whole keys to their entries, which a thread keeps current."""

    def wait(self, revision: int, timeout: float | None = None) -> bool:
        """Waits until the view has reached a revision, such as the result of a put, and reports whether it has."""
        return run(self._follower.wait(revision, timeout))

    def close(self) -> None:
        """Stops following the keys."""
        self._follower.close()


class Registration(_Closing):
    """A key that exists while this process lives."""

    def __init__(self, presence: Presence) -> None:
        self._presence = presence

    def close(self) -> None:
        """Deletes the key."""
        run(self._presence.close())


class Client(BaseClient[Lock], _Closing):
    """A client of one cluster, for any number of threads.

    A forked child can use the client, but none of the parent's locks, watches, views and registrations.
    """

    def get(self, key: Data, *, revision: int = 0) -> Entry | None:
        """Returns a key, or None if it does not exist. The read is linearizable, or at an earlier revision."""
        return run(_keys.get(self._core().caller, key, revision))

    def list(self, prefix: Data, *, revision: int = 0, page_size: int = PAGE_SIZE) -> Iterator[Entry]:
        """Yields the keys with a prefix in order. It reads one page at a time, all at the same revision."""
        pages = _keys.Pages(self._core().caller, prefix, revision, page_size)
        while pages.more:
            yield from run(pages.next())

    def put(self, key: Data, value: Data, *, ttl: int | None = None, if_revision: int | None = None) -> int:
        """Writes a key, and returns its new revision. With a ttl, the key is deleted after that many seconds.

        With if_revision, this is a compare-and-swap, which raises CompareFailed if the key has another revision.
        0 means that the key must not exist.
        """
        return run(_keys.put(self._core(), key, value, ttl, if_revision))

    def delete(self, key: Data, *, prefix: bool = False, if_revision: int | None = None) -> int:
        """Deletes a key, or all keys with that prefix, and returns their number. See put for if_revision."""
        return run(_keys.delete(self._core(), key, prefix, if_revision))

    def watch(self, key: Data, *, prefix: bool = False, revision: int = 0) -> Watch:
        """Starts a watch, which yields each change once and in order, from now on or from a revision.

        The watch continues through outages. If changes that it has not received are gone, it raises Compacted.
        """
        watcher = Watcher(self._core().caller, key, prefix, revision)
        run(watcher.open())
        return Watch(watcher)

    def follow(self, prefix: Data, *, on_change: OnChange | None = None) -> View:
        """Reads the keys with a prefix, and keeps that copy current, also after compactions and restores.

        on_change gets a snapshot at the start and after changes. The view does not advance while on_change runs.
        """
        _check_callback(on_change)
        follower = Follower(self._core().caller, prefix, on_change)
        run(follower.open())
        return View(follower)

    def register(self, key: Data, value: Data, *, ttl: int = DEFAULT_TTL) -> Registration:
        """Writes a key that disappears with the registration, with the client, or ttl seconds after a crash.

        If the key is lost earlier, for example in an outage, the client writes it again.
        """
        return Registration(run(self._core().register(key, value, ttl)))

    def leader(self, name: str) -> Entry | None:
        """Returns the key of an election's leader with its value, or None if nobody leads."""
        return run(_locks.leader(self._core().caller, name))

    def close(self) -> None:
        """Ends all watches, views and registrations.

        Locks that are still held count as lost. Others get them only after their release or their TTL, because the
        work may not have stopped yet.
        """
        run(self._core().close())

    def _runtime(self) -> Threads:
        return Threads()

    def _lock(self, claim: _locks.Claim) -> Lock:
        _check_callback(claim.on_lost)
        return Lock(self._core, claim)


def _check_callback(callback: object) -> None:
    if inspect.iscoroutinefunction(callback):
        raise TypeError("a callback of Client must be an ordinary function: use AsyncClient for coroutines")
