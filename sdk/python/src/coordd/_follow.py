"""A current copy of the keys with a prefix.

Readers take no mutex. The changes of a revision reach the dict in one atomic update, in which None stands for a deleted
key until it is removed. The host makes that update, so the entries of an AsyncView change only between steps of tasks.
"""

import contextlib
import os
from collections.abc import Callable, ItemsView, Iterator, Mapping, ValuesView

from . import _clock
from ._callbacks import check_callback
from ._calls import ATTEMPT_TIMEOUT
from ._core import Core
from ._engine import Scope
from ._errors import Closed, Compacted, Error, Refused
from ._keys import Data, Entry, Pages, raw
from ._log import log
from ._shared import SharedWatcher
from ._snapshots import Changes, History, Snapshot
from ._waits import FOREVER, Flag
from ._watch import Event, Watcher

OnChange = Callable[[Snapshot], object]


async def load(core: Core, prefix: Data, watch: Callable[[int], Watcher]) -> tuple[dict[str, Entry], Watcher]:
    """Returns the keys with a prefix, and a watch of their further changes. watch gets the first revision."""
    while True:
        with contextlib.suppress(Compacted):
            pages = Pages(core.caller, prefix)
            entries: dict[str, Entry] = {}
            while pages.more:
                entries.update((entry.key, entry) for entry in await pages.next())
            watcher = watch(pages.revision + 1)
            await watcher.connect()
            return entries, watcher


def entry_of(event: Event) -> Entry | None:
    """Returns the key after an event, or None if it was deleted."""
    if event.deleted:
        return None
    return Entry(event.key, event.value, event.revision, event.created, event.version, event.lease)


class Follower:
    """Reads a prefix, and then applies its changes in a task, one whole revision at a time."""

    def __init__(self, core: Core, prefix: Data, on_change: OnChange | None) -> None:
        self.core = core
        self.prefix = prefix
        self.entries: dict[str, Entry | None] = {}
        self.size = 0
        self.revision = 0
        self.confirmed = 0.0
        # In a forked child, readers wait for the first keys until this time.
        self.loaded = Flag()
        self.patience = 0.0
        self._on_change = on_change
        self._history = History({})
        self._scope = Scope(core.engine, core.caller.scope)
        self._advanced = Flag()
        self._watcher: Watcher | None = None
        self._refusal: Refused | None = None
        self._started = False

    @property
    def closed(self) -> bool:
        """Reports whether the follower or its client is closed."""
        return self.core.caller.closed or self._scope.reason is not None

    async def open(self) -> None:
        """Reads the keys, and starts the task."""
        self._scope.join()
        await self._load()
        self.start()

    def inherit(self, parent: "Follower") -> None:
        """Begins with the keys of the parent process, in case no member answers."""
        self._replace(parent.snapshot(), parent.revision)
        self.confirmed = parent.confirmed
        self.patience = _clock.after(min(self.core.caller.settings.timeout, 2.5 * ATTEMPT_TIMEOUT))

    def start(self) -> None:
        """Starts the task, unless that has happened."""
        if not self._started:
            self._started = True
            self.core.engine.spawn(self._run())

    async def close(self) -> None:
        """Ends the task."""
        await self._scope.end(Closed(f"the view of {self.prefix!r} is closed"))

    def check(self) -> None:
        """Raises an exception if nothing keeps the entries current."""
        self.core.caller.check_open()
        self._scope.check()
        if refusal := self._refusal:
            raise type(refusal)(f"cannot follow {self.prefix!r}: {refusal}", refusal.reason)

    def snapshot(self) -> dict[str, Entry]:
        """Returns the entries as of one revision."""
        return {key: entry for key, entry in self.entries.copy().items() if entry}

    async def wait(self, revision: int, timeout: float | None) -> bool:
        """Implements View.wait."""
        deadline = _clock.after(timeout)
        while True:
            advanced = self._advanced
            self.check()
            if self.revision >= revision:
                return True
            if _clock.now() >= deadline:
                return False
            await advanced.until(deadline)

    async def _run(self) -> None:
        callbacks = self.core.host.callbacks()
        try:
            self._scope.join()
            # A forked child reports its first keys when it has read them.
            changed = self.loaded.is_set()
            while True:
                if changed and self._on_change:
                    if done := callbacks.call(self._on_change, Snapshot(self._history, self.size)):
                        changed = False
                        await done.until()
                changed |= await self._step()
        finally:
            if not self.core.caller.inherited:
                self._scope.reason = self._scope.reason or Closed(f"the view of {self.prefix!r} has ended")
                callbacks.close()
                self._disconnect()
                self.loaded.set()
                self._wake()

    async def _step(self) -> bool:
        """Waits for news, and reports whether the entries have changed."""
        try:
            if not self._watcher:
                return await self._load()
            events = await self._watcher.batch(FOREVER) or []
            position = self._watcher.position
            await self._publish(lambda: self._apply({event.key: entry_of(event) for event in events}, position))
            return bool(events)
        except Closed:
            raise
        except Compacted:
            self._disconnect()
        except Error as error:
            if str(error) != str(self._refusal):
                log.warning("cannot follow %r, and keeps trying: %s", self.prefix, error)
            if isinstance(error, Refused):
                self._refusal = error
                self._wake()
            await self.core.caller.pause(2)
        return False

    async def _load(self) -> bool:
        """Replaces all entries, and reports whether they have changed or are the first."""
        entries, self._watcher = await load(self.core, self.prefix, self._watch)
        revision = self._watcher.position
        if not self.loaded.is_set():
            # A reader that waits for the first keys blocks its event loop.
            self._replace(entries, revision)
            self.loaded.set()
            return True
        changed = entries != self.entries
        await self._publish(lambda: self._replace(entries, revision))
        return changed

    def _watch(self, revision: int) -> Watcher:
        return SharedWatcher(self.core.caller, self.core.trunks, self.prefix, revision, self._confirm)

    async def _publish(self, change: Callable[[], None]) -> None:
        done = Flag()

        def deliver() -> None:
            change()
            done.set()

        self.core.host.deliver(deliver)
        await done.until()

    def _replace(self, entries: dict[str, Entry], revision: int) -> None:
        self.entries = {**entries}
        if self._on_change:
            self._history = History(entries)
        self._apply({}, revision)

    def _apply(self, changes: Changes, revision: int) -> None:
        self.entries.update(changes)
        for key, entry in changes.items():
            if not entry:
                del self.entries[key]
        self.size = len(self.entries)
        if self._on_change:
            self._history.record(changes)
            if self._history.full:
                self._history = History(self.snapshot())
        self._confirm(revision)

    def _confirm(self, revision: int) -> None:
        """Notes that the entries are those of a revision. It changes no entry, so the engine may call it itself."""
        self.revision = revision
        self.confirmed = _clock.now()
        self._refusal = None
        self._wake()

    def _wake(self) -> None:
        advanced = self._advanced
        self._advanced = Flag()
        advanced.set()

    def _disconnect(self) -> None:
        if self._watcher:
            self._watcher.disconnect()
        self._watcher = None


class Feed:
    """The followers of one view: that of the process which has opened it, and those of forked children."""

    def __init__(self, core: Callable[[], Core], feeds: set["Feed"], prefix: Data, on_change: OnChange | None) -> None:
        check_callback("on_change", on_change)
        self.latest = Follower(core(), prefix, on_change)
        self._core = core
        self._feeds = feeds
        self._on_change = on_change
        self._followers = {os.getpid(): self.latest}

    def resume(self, core: Core) -> None:
        """Continues the view in a forked child, unless it is closed."""
        if self in self._feeds and self.latest.core is not core and not self.latest.closed:
            follower = Follower(core, self.latest.prefix, self._on_change)
            follower.inherit(self.latest)
            follower = self._followers.setdefault(os.getpid(), follower)
            core.engine.submit(follower.start)
            self.latest = follower

    def follower(self) -> Follower:
        """Returns the follower of this process. In a forked child, it first waits for current keys."""
        if self.latest.core.caller.inherited:
            self.resume(self._core())
        follower = self.latest
        if follower.patience and not follower.core.caller.inherited:
            follower.core.host.attach()
            if not follower.loaded.is_set():
                follower.loaded.wait(follower.patience - _clock.now())
        return follower

    async def open(self) -> None:
        """Starts the view, which forked children then continue."""
        await self.latest.open()
        self._feeds.add(self)

    def retire(self) -> Follower:
        """Keeps forked children from continuing the view, and returns the follower to close."""
        self._feeds.discard(self)
        return self.latest


class BaseView(Mapping[str, Entry]):
    """The part of a view that never waits."""

    def __init__(self, feed: Feed) -> None:
        self._feed = feed

    def __repr__(self) -> str:
        follower = self._feed.latest
        state = "closed" if follower.closed else f"{follower.size} keys at revision {follower.revision}"
        return f"<coordd.{type(self).__name__} {follower.prefix!r}: {state}>"

    def _checked(self) -> Follower:
        follower = self._feed.follower()
        follower.check()
        return follower

    @property
    def revision(self) -> int:
        """The revision up to which the view has all changes."""
        return self._feed.follower().revision

    @property
    def age(self) -> float:
        """The seconds since a member has last updated or confirmed the view. This is normally below 2."""
        confirmed = self._feed.follower().confirmed
        return _clock.now() - confirmed

    def text(self, key: str, default: str | None = None) -> str:
        """Returns the value of a key as text. For a missing key, it returns the default, or raises KeyError."""
        if default is None:
            return self[key].text
        entry = self.get(key)
        return entry.text if entry else default

    def snapshot(self) -> dict[str, Entry]:
        """Returns all entries as of one revision."""
        return self._checked().snapshot()

    def items(self) -> ItemsView[str, Entry]:
        """Returns the items of a snapshot."""
        return self.snapshot().items()

    def values(self) -> ValuesView[Entry]:
        """Returns the entries of a snapshot."""
        return self.snapshot().values()

    def __contains__(self, key: object) -> bool:
        return isinstance(key, str) and self._checked().entries.get(key) is not None

    def __getitem__(self, key: str) -> Entry:
        prefix = self._feed.latest.prefix
        if not isinstance(key, str) or not raw(key).startswith(raw(prefix)):
            raise ValueError(f"the view can never have the key {key!r}: pass a str that begins with {prefix!r}")
        if entry := self._checked().entries.get(key):
            return entry
        raise KeyError(key)

    def __iter__(self) -> Iterator[str]:
        return iter(self.snapshot())

    def __len__(self) -> int:
        return self._checked().size
