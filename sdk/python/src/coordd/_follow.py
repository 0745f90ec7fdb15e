"""A current copy of the keys with a prefix."""

import contextlib
import threading
from collections.abc import Callable, ItemsView, Iterator, Mapping, ValuesView

from . import _clock
from ._calls import Caller
from ._errors import Closed, Compacted, Error, Refused
from ._keys import Data, Entry, Pages, raw
from ._runtime import check_callback, log, notify
from ._watch import Event, Watcher

OnChange = Callable[[dict[str, Entry]], object]


class Follower:
    """Reads a prefix, and then applies its changes in a background job, one whole revision at a time."""

    def __init__(self, caller: Caller, prefix: Data, on_change: OnChange | None) -> None:
        check_callback("on_change", on_change)
        self.revision = 0
        self.confirmed = 0.0
        self._caller = caller
        self.prefix = prefix
        self._on_change = on_change
        self._mutex = threading.RLock()
        self._entries: dict[str, Entry] = {}
        self._advanced = caller.runtime.signal()
        self._watcher: Watcher | None = None
        self._refusal: Refused | None = None
        self._closed = False

    async def open(self) -> None:
        """Reads the keys, and starts the job."""
        while not self._watcher:
            with contextlib.suppress(Compacted):
                await self._load()
        self._caller.runtime.spawn("follow", self._run)

    def close(self) -> None:
        """Ends the job."""
        self._closed = True
        if watcher := self._watcher:
            watcher.close()

    @contextlib.contextmanager
    def reading(self) -> Iterator[dict[str, Entry]]:
        """Lends the entries. It raises an exception if nothing keeps them current."""
        self._check_open()
        if refusal := self._refusal:
            raise type(refusal)(f"cannot follow {self.prefix!r}: {refusal}", refusal.reason)
        with self._mutex:
            yield self._entries

    async def wait(self, revision: int, timeout: float | None) -> bool:
        """Implements View.wait."""
        deadline = _clock.after(timeout)
        while True:
            advanced = self._advanced
            with self.reading():
                if self.revision >= revision:
                    return True
            if _clock.now() >= deadline:
                return False
            await advanced.sleep(deadline - _clock.now())

    def _check_open(self) -> None:
        self._caller.check_open()
        if self._closed:
            raise Closed(f"the view of {self.prefix!r} is closed")

    async def _run(self) -> None:
        try:
            with contextlib.suppress(Closed):
                changed = True
                while True:
                    self._check_open()
                    if changed and self._on_change:
                        await notify(self._on_change, dict(self._entries))
                    changed = await self._step()
        finally:
            self.close()
            self._wake()

    async def _step(self) -> bool:
        """Waits for news, and reports whether the entries have changed."""
        try:
            if not self._watcher:
                return await self._load()
            events = await self._watcher.batch(_clock.after(None)) or []
            self._apply(events, self._watcher.position)
            return bool(events)
        except Closed:
            raise
        except Compacted:
            self._watcher = None
        except Error as error:
            if str(error) != str(self._refusal):
                log.warning("cannot follow %r, and keeps trying: %s", self.prefix, error)
            if isinstance(error, Refused):
                self._refusal = error
                self._wake()
            await self._caller.pause(2)
        return False

    async def _load(self) -> bool:
        """Replaces all entries, and reports whether they have changed."""
        pages = Pages(self._caller, self.prefix)
        entries: dict[str, Entry] = {}
        while pages.more:
            entries.update((entry.key, entry) for entry in await pages.next())
        watcher = Watcher(self._caller, self.prefix, True, pages.revision + 1)
        await watcher.open()
        self._watcher = watcher
        changed = entries != self._entries
        with self._mutex:
            self._entries = entries
            self._apply([], pages.revision)
        return changed

    def _apply(self, events: list[Event], revision: int) -> None:
        with self._mutex:
            for e in events:
                if e.deleted:
                    self._entries.pop(e.key, None)
                else:
                    self._entries[e.key] = Entry(e.key, e.value, e.revision, e.created, e.version, e.lease)
            self.revision = revision
            self.confirmed = _clock.now()
            self._refusal = None
        self._wake()

    def _wake(self) -> None:
        advanced = self._advanced
        self._advanced = self._caller.runtime.signal()
        advanced.set()


class BaseView(Mapping[str, Entry]):
    """The part of a view that never waits."""

    def __init__(self, follower: Follower) -> None:
        self._follower = follower

    @property
    def revision(self) -> int:
        """The revision up to which the view has all changes."""
        return self._follower.revision

    @property
    def age(self) -> float:
        """The seconds since a member has last updated or confirmed the view. This is normally below 2."""
        return _clock.now() - self._follower.confirmed

    def text(self, key: str, default: str | None = None) -> str:
        """Returns the value of a key as text. For a missing key, it returns the default, or raises KeyError."""
        if default is None:
            return self[key].text
        entry = self.get(key)
        return entry.text if entry else default

    def snapshot(self) -> dict[str, Entry]:
        """Returns all entries as of one revision."""
        with self._follower.reading() as entries:
            return dict(entries)

    def items(self) -> ItemsView[str, Entry]:
        """Returns the items of a snapshot."""
        return self.snapshot().items()

    def values(self) -> ValuesView[Entry]:
        """Returns the entries of a snapshot."""
        return self.snapshot().values()

    def __contains__(self, key: object) -> bool:
        with self._follower.reading() as entries:
            return key in entries

    def __getitem__(self, key: str) -> Entry:
        prefix = self._follower.prefix
        if not isinstance(key, str) or not raw(key).startswith(raw(prefix)):
            raise ValueError(f"the view can never have the key {key!r}: pass a str that begins with {prefix!r}")
        with self._follower.reading() as entries:
            return entries[key]

    def __iter__(self) -> Iterator[str]:
        return iter(self.snapshot())

    def __len__(self) -> int:
        with self._follower.reading() as entries:
            return len(entries)
