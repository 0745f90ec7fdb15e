"""Watches that resume at another member.

A watcher's position is the revision up to which it has received all events. One message has all events of a revision,
so a new stream from the next revision has neither a gap nor a repetition.

The stream is a WebSocket, because the client must be able to ask. After a quiet second, it requests a progress
notification, which keeps the position ahead of compactions. A member omits that while it catches up, so the client also
sends a ping. If nothing arrives, the member counts as frozen. Server-sent events would be simpler, but their heartbeat
takes 30 s.
"""

from collections import deque
from dataclasses import dataclass
from typing import Generic, Protocol, Self, TypeVar

from wsproto.events import Ping

from . import _clock, _http, _websocket
from ._calls import ATTEMPT_TIMEOUT, Caller
from ._engine import Interrupted, Scope
from ._errors import UNKNOWN, Closed, Compacted, Failure, Refused, Silence, Unavailable, from_api, naming
from ._http import Message
from ._keys import Data, Entry, fields, revision_of, span
from ._log import log
from ._net import Connection
from ._waits import Flag, over

T = TypeVar("T")

QUIET = 1.0
_ANSWER_TIMEOUT = 3.0

PROGRESS_REQUEST: Message = {"progress_request": {}}


@dataclass(frozen=True, slots=True)
class Event(Entry):
    """A change of a key. A deletion has an empty value. It has expired if the key's TTL or lease has run out."""

    deleted: bool
    expired: bool


def _event(event: Message) -> Event:
    return Event(*fields(event["kv"]), event.get("type") == "DELETE", event.get("expired", False))


class Source(Protocol):
    """The messages of one watch at one member."""

    url: str

    async def create(self, request: Message) -> None:
        """Requests the watch. The first message is the answer."""

    async def receive(self, deadline: float) -> Message | None:
        """Returns the next message, or None at the deadline."""

    def close(self) -> None:
        """Ends the watch."""


class Stream:
    """A WebSocket for watches at one member. With one watch, it implements Source."""

    def __init__(self, caller: Caller, url: str, connection: Connection) -> None:
        self.url = url
        self.codec = _websocket.Codec()
        self._streams = caller.streams
        self._connection = connection
        self._asked = False
        # At this time, the stream asks for a sign of life, or gives up if it has asked before.
        self._alarm = _clock.now() + QUIET

    @classmethod
    async def open(cls, caller: Caller, url: str, headers: dict[str, str], timeout: float) -> Self:
        """Returns a new stream, which ends with the client at the latest."""
        channel = await caller.pool.connect(url, timeout)
        try:
            await _websocket.upgrade(channel, url, headers, timeout)
        except BaseException:
            channel.connection.close()
            raise
        caller.streams.add(channel.connection)
        return cls(caller, url, channel.connection)

    def close(self) -> None:
        """Ends the stream."""
        self._streams.discard(self._connection)
        self._connection.close()

    async def send(self, frames: bytes) -> None:
        """Sends frames."""
        await self._connection.write(frames, ATTEMPT_TIMEOUT)

    async def create(self, request: Message) -> None:
        """Requests a watch."""
        await self.send(self.codec.text({"create_request": request}))

    async def receive(self, deadline: float, stop: Flag | None = None) -> Message | None:
        """Returns the next message. It returns None at the deadline, or when stop is set."""
        while True:
            match self.codec.next():
                case bytes(payload):
                    return _http.decode(payload)
                case Ping() as ping:
                    await self.send(self.codec.pong(ping))
                case None:
                    if not await self._read(deadline, stop) and over(deadline, stop):
                        return None

    async def _read(self, deadline: float, stop: Flag | None) -> bool:
        """Reports whether bytes have arrived before the deadline, the alarm and stop."""
        data = await self._connection.read(min(deadline, self._alarm), stop)
        if data == b"":
            raise Failure("the connection of the watch was closed")
        if data:
            self.codec.feed(data)
            self._asked = False
            self._alarm = _clock.now() + QUIET
        elif _clock.now() >= self._alarm:
            if self._asked:
                raise Silence("the member does not answer on the watch")
            self._asked = True
            self._alarm = _clock.now() + _ANSWER_TIMEOUT
            await self.send(self.codec.text(PROGRESS_REQUEST) + self.codec.ping())
        return bool(data)


class Reader(Generic[T]):
    """Items for one reader, which the engine fetches on demand.

    The reader takes them from the deque itself, so a wait that is cancelled or interrupted loses none.
    """

    def __init__(self, caller: Caller, key: Data) -> None:
        self.key = key
        self.items: deque[T] = deque()
        self._caller = caller
        self._scope = Scope(caller.engine, caller.scope)
        self._filling = False

    def check_open(self) -> None:
        """Raises Closed if the reader or its client is closed."""
        self._caller.check_open()
        self._scope.check()

    async def open(self) -> None:
        """Starts the watch."""
        self._scope.join()
        await self.connect()

    async def fill(self, deadline: float) -> None:
        """Waits until there are items, or until the deadline."""
        self._scope.join()
        if self._filling:
            raise RuntimeError(f"another thread or task reads the watch of {self.key!r}: start one for each reader")
        self._filling = True
        try:
            while not self.items and (items := await self.batch(deadline)) is not None:
                self.items.extend(items)
        finally:
            self._filling = False

    async def close(self) -> None:
        """Ends the watch, also while its reader waits."""
        await self._scope.end(Closed("the watch is closed"))
        self.disconnect()

    async def connect(self) -> None:
        """Makes the first connection."""
        raise NotImplementedError

    async def batch(self, deadline: float) -> list[T] | None:
        """Returns the items of the next message, which may be none. At the deadline, it returns None."""
        raise NotImplementedError

    def disconnect(self) -> None:
        """Closes the connection."""
        raise NotImplementedError


class Watcher(Reader[Event]):
    """A watch. It reads from the network only on demand, so it keeps at most one message."""

    def __init__(self, caller: Caller, key: Data, prefix: bool, revision: int = 0) -> None:
        super().__init__(caller, key)
        if revision < 0:
            raise ValueError("revision must not be negative")
        self.position = revision - 1
        self._span = span(key, prefix)
        self._stream: Source | None = None
        self._warned = False
        # These identify the history that the watcher has seen so far.
        self._cluster = ""
        self._newest = 0

    async def connect(self) -> None:
        with naming("watch", self.key):
            await self._caller.retry(self._connect)

    async def batch(self, deadline: float) -> list[Event] | None:
        while True:
            if stream := self._stream or await self._resume(deadline):
                try:
                    message = await stream.receive(deadline)
                    return None if message is None else self._accept(message)
                except Compacted:
                    self.disconnect()
                    raise
                except (Failure, Refused) as error:
                    # A refusal may be due to an expired token. If it is final, the next stream raises it.
                    self.disconnect()
                    self._caller.avoid(stream.url, str(error))
                except Interrupted:
                    raise
                except BaseException:
                    # The message is dropped, and the next stream repeats it.
                    self.disconnect()
                    raise
                await self._caller.pause(0.1)
            if _clock.now() >= deadline:
                return None

    def disconnect(self) -> None:
        if stream := self._stream:
            self._stream = None
            stream.close()

    async def _resume(self, deadline: float) -> Source | None:
        patience = min(max(deadline - _clock.now(), ATTEMPT_TIMEOUT), self._caller.settings.timeout)
        try:
            await self._caller.retry(self._connect, patience)
            self._warned = False
        except Unavailable as error:
            if not self._warned:
                log.warning("the watch of %r is interrupted, and keeps trying: %s", self.key, error)
            self._warned = True
        return self._stream

    async def _connect(self, url: str, headers: dict[str, str], timeout: float) -> None:
        # A linearizable read tells the true revision, which the member of the stream may not have reached yet.
        read = self._caller.post("kv/range", {"key": self._span["key"], "count_only": True})
        (present,) = await read(url, headers, timeout)
        self._check_history(present)
        if self.position < 0:
            self.position = revision_of(present)
        self._stream = await self._open(url, headers, timeout)

    async def _open(self, url: str, headers: dict[str, str], timeout: float) -> Source:
        """Returns the messages after the position."""
        return await self._start(await Stream.open(self._caller, url, headers, timeout), timeout)

    async def _start(self, stream: Source, timeout: float) -> Source:
        """Creates the watch on a stream, and returns the stream. After a failure, the stream is closed."""
        try:
            await stream.create(self._span | {"start_revision": self.position + 1, "expired": True})
            created = await stream.receive(_clock.after(timeout))
            if created is None:
                raise Silence("the member has not started the watch in time")
            self._check_canceled(created)
            return stream
        except BaseException:
            stream.close()
            raise

    def _check_history(self, present: Message) -> None:
        """Raises Compacted if the position refers to a history that the cluster no longer continues."""
        cluster = present["header"].get("cluster_id", "")
        if self._cluster and (cluster != self._cluster or revision_of(present) < self._newest):
            raise self._compacted("the cluster was restored or replaced")
        self._cluster = cluster
        self._newest = revision_of(present)

    def _check_canceled(self, message: Message) -> None:
        if "compact_revision" in message:
            raise self._compacted(f"the history before revision {message['compact_revision']} is compacted")
        if message.get("canceled"):
            raise from_api(message.get("cancel_reason", "the member has canceled the watch"), UNKNOWN)

    def _compacted(self, why: str) -> Compacted:
        problem = f"the watch of {self.key!r} cannot continue after revision {self.position}"
        return Compacted(f"{problem}, because {why}: read the keys again", "compacted")

    def _accept(self, message: Message) -> list[Event]:
        self._check_canceled(message)
        events = [_event(event) for event in message.get("events", [])]
        # With events, the header can name a revision whose events are still to come.
        self.position = max(self.position, events[-1].revision if events else revision_of(message))
        self._newest = max(self._newest, revision_of(message))
        return events
