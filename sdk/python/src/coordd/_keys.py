"""Reads and writes of keys."""

import base64
import json
from dataclasses import dataclass
from typing import Any, Protocol

from ._calls import Caller
from ._errors import CompareFailed, LimitExceeded, naming
from ._http import Message

Data = str | bytes

PAGE_SIZE = 1000


@dataclass(frozen=True, slots=True)
class Entry:
    """A key with its value.

    revision is that of the last change, and created that of the creation. version counts the puts since then. Bytes of
    a key that are not UTF-8 become surrogate escapes, as in file names, so every key can be passed back.
    """

    key: str
    value: bytes
    revision: int
    created: int
    version: int
    lease: int

    @property
    def text(self) -> str:
        """The value, decoded as UTF-8."""
        return self.value.decode()

    def json(self) -> Any:
        """Returns the value, decoded as JSON."""
        return json.loads(self.value)


def raw(data: Data) -> bytes:
    """Returns the bytes of a key or a value."""
    if isinstance(data, str):
        return data.encode(errors="surrogateescape")
    if isinstance(data, bytes):
        return data
    raise TypeError(f"keys and values must be str or bytes, not {type(data).__name__}")


def encode(data: Data) -> str:
    """Returns a key or a value as the API takes it."""
    return base64.b64encode(raw(data)).decode()


def fields(kv: Message) -> dict[str, Any]:
    """Returns the fields of an Entry."""
    return {
        "key": base64.b64decode(kv["key"]).decode(errors="surrogateescape"),
        "value": base64.b64decode(kv.get("value", "")),
        "revision": int(kv["mod_revision"]),
        "created": int(kv.get("create_revision", 0)),
        "version": int(kv.get("version", 0)),
        "lease": int(kv.get("lease", 0)),
    }


def span(key: Data, prefix: bool = False) -> Message:
    """Returns the fields of a request that select a key, or all keys with a prefix."""
    first = raw(key)
    if not prefix:
        if not first:
            raise ValueError("the key is empty")
        return {"key": encode(first)}
    stem = first.rstrip(b"\xff")
    end = stem[:-1] + bytes([stem[-1] + 1]) if stem else b"\0"
    return {"key": encode(first or b"\0"), "range_end": encode(end)}


def seconds(ttl: int) -> int:
    """Returns a checked TTL."""
    if not isinstance(ttl, int | float) or ttl < 1 or ttl % 1:
        raise ValueError(f"ttl must be a whole number of seconds, and at least 1, not {ttl!r}")
    return int(ttl)


def revision_of(response: Message) -> int:
    """Returns the revision in the header of a response."""
    return int(response["header"].get("revision", 0))


def read_creation(key: Data) -> Message:
    """Returns an operation of a transaction, whose result is for creation."""
    return {"request_range": span(key) | {"keys_only": True}}


def creation(result: Message) -> int:
    """Returns the revision that has created a key, or 0 if the key does not exist."""
    kvs = result["response_range"].get("kvs")
    return int(kvs[0]["create_revision"]) if kvs else 0


async def get(caller: Caller, key: Data, revision: int = 0) -> Entry | None:
    """Implements Client.get."""
    with naming("read", key):
        kvs = (await caller.call("kv/range", span(key) | {"revision": revision})).get("kvs")
    return Entry(**fields(kvs[0])) if kvs else None


class Pages:
    """Reads the keys with a prefix, all at the revision of the first page."""

    def __init__(self, caller: Caller, prefix: Data, revision: int = 0, size: int = PAGE_SIZE) -> None:
        if size < 1:
            raise ValueError("page_size must be at least 1")
        self.revision = revision
        self.more = True
        self._caller = caller
        self._prefix = prefix
        self._rest = span(prefix, True)
        self._size = size

    async def next(self) -> list[Entry]:
        """Returns the next page. If that is too large for a response, it returns a smaller one."""
        request = self._rest | {"revision": self.revision, "limit": self._size}
        try:
            with naming("read the prefix", self._prefix):
                page = await self._caller.call("kv/range", request)
        except LimitExceeded:
            if self._size == 1:
                raise
            self._size = max(self._size // 10, 1)
            return await self.next()
        entries = [Entry(**fields(kv)) for kv in page.get("kvs", [])]
        self.revision = self.revision or revision_of(page)
        self.more = page.get("more", False)
        if self.more:
            self._rest["key"] = encode(entries[-1].key + "\0")
        return entries


class Writer(Protocol):
    """Runs transactions, with or without a fence."""

    async def transact(self, conditions: list[Message], operation: Message) -> Message:
        """Returns the response to a transaction with one operation."""


async def put(writer: Writer, key: Data, value: Data, ttl: int | None, if_revision: int | None) -> int:
    """Implements Client.put."""
    request = span(key) | {"value": encode(value)}
    if ttl is not None:
        # A server without ttl_seconds refuses the other two fields, instead of keeping the key forever.
        request |= {"ttl_seconds": seconds(ttl), "lease": 1, "ignore_lease": True}
    return revision_of(await _change(writer, key, if_revision, {"request_put": request}))


async def delete(writer: Writer, key: Data, prefix: bool, if_revision: int | None) -> int:
    """Implements Client.delete."""
    if prefix and not key:
        raise ValueError("the prefix is empty, which would delete all keys")
    if prefix and if_revision is not None:
        raise ValueError("if_revision is for a single key, not for a prefix")
    response = await _change(writer, key, if_revision, {"request_delete_range": span(key, prefix)})
    return int(response["responses"][0]["response_delete_range"].get("deleted", 0))


async def _change(writer: Writer, key: Data, if_revision: int | None, operation: Message) -> Message:
    if if_revision is not None and not (isinstance(if_revision, int) and if_revision >= 0):
        raise ValueError("if_revision must be entry.revision, 0 for a key that must not exist, or None for any")
    conditions = [] if if_revision is None else [span(key) | {"target": "MOD", "mod_revision": if_revision}]
    with naming("write", key):
        response = await writer.transact(conditions, operation)
    if response.get("succeeded"):
        return response
    if if_revision == 0:
        raise CompareFailed(f"the key {key!r} exists already")
    raise CompareFailed(f"the key {key!r} does not have revision {if_revision}: read it again")
