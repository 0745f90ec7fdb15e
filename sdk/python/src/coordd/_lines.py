"""Lets many waiters for locks share a few connections.

The waiters of a client for one lock in one mode form a line. No key of a queue overtakes another, so only the first
waiter of a line needs to ask the cluster.

Up to MAX_POLLS of those first waiters ask with a request that waits at a member, which hands the lock over fastest.
The others share one WebSocket, which reports the deletions in their queues. A report is only a hint, after which the
waiter reads the queue, and asks without waiting if its turn can have come. So the stream needs no position: each new
watch counts as a hint, too.
"""

import contextlib
import functools
import itertools
from collections.abc import Hashable, Iterator
from dataclasses import dataclass, field

from . import _clock
from ._calls import Caller
from ._engine import TICK
from ._errors import Failure, Refused, Unavailable
from ._http import Message
from ._keys import span
from ._log import log
from ._waits import Flag
from ._watch import Stream

MAX_POLLS = 8

# If the cluster or a proxy refuses the WebSocket, each line has its own connection for this time.
_REFUSAL_TIME = 60


@dataclass(eq=False)
class Place:
    """A waiter in a line. Its flag is set when it has a reason to look at its situation again."""

    name: str
    token: int
    line: dict[int, "Place"]
    news: Flag = field(default_factory=Flag)

    @property
    def first(self) -> bool:
        """Reports whether no waiter of the line is ahead."""
        return self.token == min(self.line)


class Lines:
    """The waiters of a client."""

    def __init__(self, caller: Caller) -> None:
        self.polls = 0
        self._caller = caller
        self._lines: dict[Hashable, dict[int, Place]] = {}
        self._listeners: dict[str, set[Place]] = {}
        self._listening = False
        self._refused_until = 0.0

    @contextlib.contextmanager
    def join(self, name: str, mode: bytes, token: int) -> Iterator[Place]:
        """Puts a waiter into its line. token is the create revision of its key."""
        line = self._lines.setdefault((name, mode), {})
        place = Place(name, token, line)
        # After a restore, a waiter that has not noticed its loss yet can have the same token.
        while place.token in line:
            place.token += 1
        line[place.token] = place
        try:
            yield place
        finally:
            del line[place.token]
            self._listeners.get(name, set()).discard(place)
            if not self._listeners.get(name):
                self._listeners.pop(name, None)
            if not line:
                del self._lines[name, mode]
            elif place.token < (successor := min(line)):
                line[successor].news.set()

    def listen(self, place: Place) -> bool:
        """Reports whether a waiter must wait for hints, and arranges them. Otherwise it may wait at a member."""
        if place in self._listeners.get(place.name, ()):
            return True
        if self.polls < MAX_POLLS or _clock.now() < self._refused_until:
            return False
        self._listeners.setdefault(place.name, set()).add(place)
        # The watch of this queue may be older than the waiter.
        place.news.set()
        if not self._listening:
            self._caller.engine.spawn(self._relay_hints())
        return True

    def _hint(self, name: str) -> None:
        for place in self._listeners.get(name, ()):
            place.news.set()

    def _hint_all(self) -> None:
        for name in self._listeners:
            self._hint(name)

    async def _relay_hints(self) -> None:
        self._caller.scope.join()
        self._listening = True
        try:
            while self._listeners:
                try:
                    await self._read(await self._caller.retry(functools.partial(Stream.open, self._caller)))
                except Unavailable:
                    self._hint_all()
        except Refused as error:
            log.info("each lock with waiters needs a connection: %s", error)
        finally:
            self._listening = False
            if self._listeners:
                self._refused_until = _clock.now() + _REFUSAL_TIME
            self._hint_all()
            self._listeners.clear()

    async def _read(self, stream: Stream) -> None:
        """Passes on hints until no waiter needs them, or until the stream fails."""
        numbers = itertools.count(1)
        watches: dict[str, int] = {}
        names: dict[int, str] = {}
        accepted = False
        try:
            while self._listeners:
                requests: list[Message] = []
                for name in watches.keys() - self._listeners.keys():
                    del names[watches[name]]
                    requests.append({"cancel_request": {"watch_id": watches.pop(name)}})
                for name in self._listeners.keys() - watches.keys():
                    watches[name] = number = next(numbers)
                    names[number] = name
                    watch = span(name + "/", True) | {"watch_id": number, "filters": ["NOPUT"]}
                    requests.append({"create_request": watch})
                await stream.send(b"".join(map(stream.codec.text, requests)))
                deadline = _clock.after(TICK)
                while _clock.now() < deadline and (message := await stream.receive(deadline)):
                    self._accept(message, names)
                    accepted = True
        except Refused:
            # The token of a stream that has worked may have expired. The next stream has the present one.
            if not accepted:
                raise
        except Failure as error:
            self._caller.avoid(stream.url, str(error))
        finally:
            stream.close()
        if self._listeners:
            await self._caller.pause(0.2)

    def _accept(self, message: Message, names: dict[int, str]) -> None:
        name = names.get(int(message.get("watch_id", 0)))
        if message.get("canceled") and (name or message.get("created")):
            raise Refused(message.get("cancel_reason", "the member has canceled a watch"))
        if name and (message.get("created") or message.get("events")):
            self._hint(name)
