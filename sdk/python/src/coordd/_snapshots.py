"""Snapshots for on_change, whose cost does not depend on the number of keys.

A history is a dict that never changes, and a list of changes that only grows. A snapshot is a history and a length of
that list, so any thread may read it while the view advances. When the changes outweigh the dict, the view starts a new
history. That takes one copy of the dict, whose cost those changes share.
"""

import bisect
from collections.abc import ItemsView, Iterator, KeysView, Mapping, MutableMapping, ValuesView
from typing import Any, Self

from ._keys import Entry

# None stands for a deleted key.
Changes = dict[str, Entry | None]

# For each key of its dict, a history may keep this many bytes that the view no longer needs.
_BYTES_PER_KEY = 256

# A change takes about this many bytes besides its key and the value that it replaces.
_OVERHEAD = 256


class History:
    """Entries, and their later changes. It owns the dict, and has one writer."""

    def __init__(self, entries: dict[str, Entry]) -> None:
        self._base = entries
        self._changes: list[tuple[str, Entry | None]] = []
        # These are the indexes of each key's changes.
        self._indexes: dict[str, list[int]] = {}
        self._room = len(entries) * _BYTES_PER_KEY

    @property
    def length(self) -> int:
        """The number of changes."""
        return len(self._changes)

    @property
    def full(self) -> bool:
        """Reports whether the changes outweigh the dict."""
        return self._room < 0

    def record(self, changes: Changes) -> None:
        """Appends changes."""
        for key, entry in changes.items():
            replaced = self.get(key, self.length)
            self._room -= _OVERHEAD + len(key) + (len(replaced.value) if replaced else 0)
            self._indexes.setdefault(key, []).append(self.length)
            self._changes.append((key, entry))

    def get(self, key: str, length: int) -> Entry | None:
        """Returns an entry as of a length."""
        indexes = self._indexes.get(key, ())
        if count := bisect.bisect_left(indexes, length):
            return self._changes[indexes[count - 1]][1]
        return self._base.get(key)

    def replay(self, length: int) -> dict[str, Entry]:
        """Returns a new dict with the entries as of a length."""
        entries = self._base.copy()
        for key, entry in self._changes[:length]:
            if entry:
                entries[key] = entry
            else:
                entries.pop(key, None)
        return entries


class Snapshot(MutableMapping[str, Entry]):
    """The entries of a view as of one revision, which on_change receives. It has the methods of a dict.

    Later revisions do not alter a snapshot, and a change of a snapshot affects nothing else. Look-ups and len copy
    nothing. The first iteration or change copies all keys.
    """

    def __init__(self, history: History, size: int) -> None:
        self._history = history
        self._length = history.length
        self._size = size
        self._copy: dict[str, Entry] | None = None

    def _dict(self) -> dict[str, Entry]:
        if self._copy is None:
            self._copy = self._history.replay(self._length)
        return self._copy

    def __getitem__(self, key: str) -> Entry:
        if self._copy is not None:
            return self._copy[key]
        if entry := self._history.get(key, self._length):
            return entry
        raise KeyError(key)

    def __len__(self) -> int:
        return self._size if self._copy is None else len(self._copy)

    def __iter__(self) -> Iterator[str]:
        return iter(self._dict())

    def __reversed__(self) -> Iterator[str]:
        return reversed(self._dict())

    def __setitem__(self, key: str, entry: Entry) -> None:
        self._dict()[key] = entry

    def __delitem__(self, key: str) -> None:
        del self._dict()[key]

    def __or__(self, other: Mapping[str, Entry]) -> dict[str, Entry]:
        return {**self._dict(), **other}

    def __ror__(self, other: Mapping[str, Entry]) -> dict[str, Entry]:
        return {**other, **self._dict()}

    def __ior__(self, other: Mapping[str, Entry]) -> Self:
        self.update(other)
        return self

    def __repr__(self) -> str:
        return repr(self._dict())

    def __reduce__(self) -> tuple[Any, ...]:
        """Makes the modules copy and pickle produce a dict."""
        return dict, (self._dict(),)

    def keys(self) -> KeysView[str]:
        return self._dict().keys()

    def values(self) -> ValuesView[Entry]:
        return self._dict().values()

    def items(self) -> ItemsView[str, Entry]:
        return self._dict().items()

    def popitem(self) -> tuple[str, Entry]:
        return self._dict().popitem()

    def copy(self) -> dict[str, Entry]:
        """Returns the entries in a new dict."""
        return self._dict().copy()
