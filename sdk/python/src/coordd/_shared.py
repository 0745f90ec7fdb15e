"""Lets the views of a client share one WebSocket at each member.

Each view has a lane on that trunk. One task reads the trunk, and requests one progress notification per second for all
lanes. The notification confirms the idle views without waking their tasks. If the trunk fails, each watcher resumes
as it would after the failure of its own stream.

The trunk never waits for a view. If a view falls behind, its lane ends, and the view continues on a stream of its own,
where TCP limits what the member sends. After a quiet second, the view returns to the trunk.
"""

import copy
import itertools
from collections import deque
from collections.abc import Callable

from . import _clock
from ._calls import Caller
from ._errors import Compacted, Error, Failure, Refused
from ._http import Message
from ._keys import Data
from ._waits import Flag
from ._watch import PROGRESS_REQUEST, QUIET, Event, Source, Stream, Watcher

# A lane ends if a message arrives while about this many bytes are unread.
MAX_BACKLOG = 256 << 10

# An event takes about this many bytes besides its key and value.
_OVERHEAD = 256

# A progress notification for a whole stream has this watch id.
_ALL = -1


def _size(message: Message) -> int:
    pairs = (event["kv"] for event in message.get("events", ()))
    return sum(_OVERHEAD + len(kv["key"]) + len(kv.get("value", "")) for kv in pairs)


class Lane:
    """One watch on a trunk. It implements _watch.Source."""

    def __init__(self, trunk: "Trunk", number: int, on_progress: Callable[[Message], None]) -> None:
        self.url = trunk.url
        self.number = number
        self.overflowed = False
        self._trunk = trunk
        self._on_progress = on_progress
        self._backlog: deque[Message] = deque()
        self._bytes = 0
        # This flag exists while the reader waits, and has processed all messages.
        self._idle: Flag | None = None

    @property
    def drained(self) -> bool:
        """Reports whether the reader has taken all messages."""
        return not self._backlog

    async def create(self, request: Message) -> None:
        await self._trunk.create(self, request)

    async def receive(self, deadline: float) -> Message | None:
        if self.drained and not self._trunk.error:
            self._idle = Flag()
            try:
                await self._idle.until(deadline)
            finally:
                self._idle = None
        if self.drained:
            self._trunk.check()
            return None
        message = self._backlog.popleft()
        self._bytes -= _size(message)
        return message

    def close(self) -> None:
        self._trunk.leave(self)

    def deliver(self, message: Message) -> None:
        """Queues a message, or ends the lane if its reader is too far behind."""
        if self._bytes >= MAX_BACKLOG:
            self.overflowed = True
            self.close()
            return
        self._backlog.append(message)
        self._bytes += _size(message)
        self.wake()

    def confirm(self, progress: Message) -> None:
        """Passes on a progress notification, unless it would overtake an event."""
        if self._idle:
            self._on_progress(progress)

    def wake(self) -> None:
        """Ends the wait of the reader."""
        if idle := self._idle:
            self._idle = None
            idle.set()


class Trunk:
    """A stream with lanes. Only its task uses the connection, and it ends with the last lane."""

    def __init__(self, url: str) -> None:
        self.url = url
        self.error: Error | Failure | None = None
        self._numbers = itertools.count(1)
        self._lanes: dict[int, Lane] = {}
        # The member answers these lanes in order. A refusal has no watch id.
        self._creating: deque[int] = deque()
        self._requests: list[Message] = []
        self._work = Flag()
        self._opened = Flag()

    def check(self) -> None:
        """Raises the reason if the trunk has ended."""
        if self.error:
            raise copy.copy(self.error)

    def join(self, on_progress: Callable[[Message], None]) -> Lane:
        """Returns a new lane, which the caller must close."""
        lane = Lane(self, next(self._numbers), on_progress)
        self._lanes[lane.number] = lane
        return lane

    async def create(self, lane: Lane, request: Message) -> None:
        """Waits for the connection, and requests the watch of a lane."""
        await self._opened.until()
        self.check()
        self._creating.append(lane.number)
        self._send({"create_request": request | {"watch_id": lane.number}})

    def leave(self, lane: Lane) -> None:
        """Cancels the watch of a lane."""
        if self._lanes.pop(lane.number, None):
            self._send({"cancel_request": {"watch_id": lane.number}})

    async def run(self, caller: Caller, headers: dict[str, str], timeout: float) -> None:
        """Connects, and serves the lanes."""
        try:
            caller.scope.join()
            stream = await Stream.open(caller, self.url, headers, timeout)
            try:
                self._opened.set()
                await self._serve(stream)
            finally:
                stream.close()
        except (Error, Failure) as error:
            self.error = error
        finally:
            self.error = self.error or Failure("the connection of the watch was closed")
            self._opened.set()
            for lane in self._lanes.values():
                lane.wake()

    def _send(self, request: Message) -> None:
        self._requests.append(request)
        self._work.set()

    async def _serve(self, stream: Stream) -> None:
        due = _clock.after(QUIET)
        while self._lanes:
            # A stream asks only when it is quiet, so one busy lane would leave the others unconfirmed.
            if _clock.now() >= due:
                due = _clock.after(QUIET)
                self._send(PROGRESS_REQUEST)
            if requests := self._requests:
                self._requests = []
                self._work.clear()
                await stream.send(b"".join(map(stream.codec.text, requests)))
            if message := await stream.receive(due, self._work):
                self._route(message)

    def _route(self, message: Message) -> None:
        number = self._creating.popleft() if message.get("created") else int(message.get("watch_id", 0))
        if lane := self._lanes.get(number):
            lane.deliver(message)
        elif number == _ALL:
            # The notification says nothing about a watch that the member has yet to create.
            for other in self._lanes.keys() - self._creating:
                self._lanes[other].confirm(message)


class SharedWatcher(Watcher):
    """The watch of a view. While batch waits, it calls on_progress when a member confirms the position.

    trunks has the trunk that new lanes join at each endpoint.
    """

    def __init__(
        self, caller: Caller, trunks: dict[str, Trunk], prefix: Data, revision: int, on_progress: Callable[[int], None]
    ) -> None:
        super().__init__(caller, prefix, True, revision)
        self._trunks = trunks
        self._on_progress = on_progress
        self._behind = False

    async def batch(self, deadline: float) -> list[Event] | None:
        if isinstance(self._stream, Lane) and self._stream.overflowed and self._stream.drained:
            self._behind = True
            self.disconnect()
        events = await super().batch(deadline)
        if self._behind and events == []:
            self._behind = False
            self.disconnect()
        return events

    async def _open(self, url: str, headers: dict[str, str], timeout: float) -> Source:
        if self._behind:
            return await super()._open(url, headers, timeout)
        outdated = None
        while (trunk := self._trunks.get(url)) and trunk is not outdated and not trunk.error:
            try:
                return await self._start(trunk.join(self._confirm), timeout)
            except Compacted:
                raise
            except Refused:
                # The token or the certificate of that trunk may be outdated. A new trunk has the present ones.
                outdated = trunk
        trunk = self._trunks[url] = Trunk(url)
        lane = trunk.join(self._confirm)
        self._caller.engine.spawn(trunk.run(self._caller, headers, timeout))
        return await self._start(lane, timeout)

    def _confirm(self, progress: Message) -> None:
        self._accept(progress)
        self._on_progress(self.position)
