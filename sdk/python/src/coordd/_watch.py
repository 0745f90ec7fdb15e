"""Watches that resume at another member.

A watcher's position is the revision up to which it has received all events. One message has all events of a revision,
so a new stream from the next revision has neither a gap nor a repetition.

The stream is a WebSocket, because the client must be able to ask. After a quiet second, it requests a progress
notification, which keeps the position ahead of compactions. A member omits that while it catches up, so the client also
sends a ping. If nothing arrives, the member counts as frozen. Server-sent events would be simpler, but their heartbeat
takes 30 s, and continues at a member that is cut off.
"""

import asyncio
import threading
from collections import deque
from dataclasses import dataclass

from wsproto.events import Ping

from . import _clock, _http, _websocket
from ._calls import ATTEMPT_TIMEOUT, Caller
from ._errors import UNKNOWN, Closed, Compacted, Failure, Refused, Silence, Unavailable, from_api, naming
from ._http import Message
from ._keys import Data, Entry, fields, revision_of, span
from ._runtime import Connection, log

_QUIET = 1.0
_ANSWER_TIMEOUT = 3.0


@dataclass(frozen=True, slots=True)
class Event(Entry):
    """A change of a key. A deletion has an empty value. It has expired if the key's TTL or lease has run out."""

    deleted: bool
    expired: bool


def _event(event: Message) -> Event:
    return Event(**fields(event["kv"]), deleted=event.get("type") == "DELETE", expired=event.get("expired", False))


class Stream:
    """The connection of a watcher to one member."""

    def __init__(self, url: str, connection: Connection) -> None:
        self.url = url
        self.connection = connection
        self.codec = _websocket.Codec()
        self._asked = False
        # At this time, the stream asks for a sign of life, or gives up if it has asked before.
        self._alarm = _clock.now() + _QUIET

    async def send(self, frames: bytes) -> None:
        """Sends frames."""
        with _http.failures():
            await self.connection.write(frames, ATTEMPT_TIMEOUT)

    async def receive(self, deadline: float) -> Message | None:
        """Returns the next message, or None at the deadline."""
        while True:
            match self.codec.next():
                case bytes(payload):
                    return _http.decode(payload)
                case Ping() as ping:
                    await self.send(self.codec.pong(ping))
                case None:
                    if not await self._read(deadline) and _clock.now() >= deadline:
                        return None

    async def _read(self, deadline: float) -> bool:
        """Reports whether bytes have arrived before the deadline and the alarm."""
        with _http.failures():
            data = await self.connection.read(max(min(deadline, self._alarm) - _clock.now(), 0.001))
        if data == b"":
            raise Failure("the connection of the watch was closed")
        if data:
            self.codec.feed(data)
            self._asked = False
            self._alarm = _clock.now() + _QUIET
        elif _clock.now() >= self._alarm:
            if self._asked:
                raise Silence("the member does not answer on the watch")
            self._asked = True
            self._alarm = _clock.now() + _ANSWER_TIMEOUT
            await self.send(self.codec.text({"progress_request": {}}) + self.codec.ping())
        return bool(data)


class Watcher:
    """A watch for one reader. It reads from the network only on demand, so it keeps at most one message."""

    def __init__(self, caller: Caller, key: Data, prefix: bool, revision: int = 0) -> None:
        if revision < 0:
            raise ValueError("revision must not be negative")
        self.position = revision - 1
        self._caller = caller
        self._key = key
        self._span = span(key, prefix)
        self._stream: Stream | None = None
        self._events: deque[Event] = deque()
        self._reader = threading.Lock()
        self._closed = False
        self._warned = False
        # These identify the history that the watcher has seen so far.
        self._cluster = ""
        self._newest = 0

    async def open(self) -> None:
        """Starts the watch."""
        with naming("watch", self._key):
            await self._caller.retry(self._connect)

    def close(self) -> None:
        """Ends the watch, also while its reader waits."""
        self._closed = True
        self._disconnect()

    async def next(self) -> Event | None:
        """Returns the next event, or None if the watch or its client is closed."""
        try:
            return await self.poll(None)
        except Closed:
            if self._caller.inherited:
                raise
            return None

    async def poll(self, timeout: float | None) -> Event | None:
        """Returns the next event, or None after the timeout."""
        self._check_open()
        deadline = _clock.after(timeout)
        if not self._reader.acquire(blocking=False):
            raise RuntimeError(f"another thread or task reads the watch of {self._key!r}: start one for each reader")
        try:
            while not self._events:
                events = await self.batch(deadline)
                if events is None:
                    return None
                self._events.extend(events)
            return self._events.popleft()
        finally:
            self._reader.release()

    async def batch(self, deadline: float) -> list[Event] | None:
        """Returns the events of the next message, which are none for a progress notification.

        At the deadline, it returns None.
        """
        while True:
            self._check_open()
            if stream := self._stream or await self._resume(deadline):
                try:
                    message = await stream.receive(deadline)
                    return None if message is None else self._accept(message)
                except Compacted:
                    self._disconnect()
                    raise
                except (Failure, Refused) as error:
                    # A refusal may be due to an expired token. If it is final, the next stream raises it.
                    self._disconnect()
                    self._check_open()
                    self._caller.avoid(stream.url, str(error))
                except asyncio.CancelledError:
                    raise
                except BaseException:
                    # Unlike a cancellation, a signal's exception can drop a message. The next stream repeats it.
                    self._disconnect()
                    raise
                await self._caller.pause(0.1)
            if _clock.now() >= deadline:
                return None

    def _check_open(self) -> None:
        self._caller.check_open()
        if self._closed:
            raise Closed("the watch is closed")

    def _disconnect(self) -> None:
        if not self._caller.inherited and (stream := self._stream):
            self._stream = None
            stream.connection.close()

    async def _resume(self, deadline: float) -> Stream | None:
        patience = min(max(deadline - _clock.now(), ATTEMPT_TIMEOUT), self._caller.settings.timeout)
        try:
            await self._caller.retry(self._connect, patience)
            self._warned = False
        except Unavailable as error:
            if not self._warned:
                log.warning("the watch of %r is interrupted, and keeps trying: %s", self._key, error)
            self._warned = True
        return self._stream

    async def _connect(self, url: str, headers: dict[str, str], timeout: float) -> None:
        self._check_open()
        # A linearizable read tells the true revision, which the member of the stream may not have reached yet.
        read = self._caller.post("kv/range", {"key": self._span["key"], "count_only": True})
        (present,) = await read(url, headers, timeout)
        self._check_history(present)
        if self.position < 0:
            self.position = revision_of(present)
        request = self._span | {"start_revision": self.position + 1, "expired": True}
        stream = Stream(url, self._caller.runtime.connect(self._caller.settings.certificates.context()))
        try:
            await _websocket.upgrade(stream.connection, f"{url}/v3/watch", headers, timeout)
            await stream.send(stream.codec.text({"create_request": request}))
            created = await stream.receive(_clock.after(timeout))
            if created is None:
                raise Silence("the member has not started the watch in time")
            self._check_canceled(created)
            self._stream = stream
            self._check_open()
        except BaseException:
            stream.connection.close()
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
        problem = f"the watch of {self._key!r} cannot continue after revision {self.position}"
        return Compacted(f"{problem}, because {why}: read the keys again", "compacted")

    def _accept(self, message: Message) -> list[Event]:
        self._check_canceled(message)
        events = [_event(event) for event in message.get("events", [])]
        # With events, the header can name a revision whose events are still to come.
        self.position = max(self.position, events[-1].revision if events else revision_of(message))
        self._newest = max(self._newest, revision_of(message))
        return events
