"""The interface between the logic and its two runtimes.

All logic is written once, as coroutines that wait only through a Runtime. With asyncio (_tasks), they are ordinary
coroutines. With threads (_threads), each wait blocks instead of suspending, so a coroutine finishes in one step on the
thread of its caller. An event loop in a hidden thread would add two switches of threads to each call.

The logic must therefore be safe for threads, and must never hold a mutex across an await.
"""

import inspect
import logging
import ssl
from collections.abc import Callable, Coroutine
from contextlib import AbstractAsyncContextManager
from typing import Any, Protocol

import httpx

log = logging.getLogger("coordd")

Job = Callable[[], Coroutine[Any, Any, None]]

# Proxies close connections that are idle for a minute.
LIMITS = httpx.Limits(max_connections=1, keepalive_expiry=30)


class Connection(Protocol):
    """One HTTP connection with one user at a time. After an error, it must be closed."""

    context: ssl.SSLContext

    async def send(self, request: httpx.Request) -> httpx.Response:
        """Returns the complete response. After status 101, the methods read and write take over."""

    async def read(self, timeout: float) -> bytes | None:
        """Returns the next bytes, no bytes at the end, or None after the timeout."""

    async def write(self, data: bytes, timeout: float) -> None:
        """Sends bytes."""

    def close(self) -> None:
        """Closes the connection, and interrupts a read."""


class Signal(Protocol):
    """An event that is set once."""

    def set(self) -> None:
        """Ends all present and future waits."""

    async def sleep(self, seconds: float) -> None:
        """Waits for that time, or until the signal is set."""


class Runtime(Protocol):
    """Threads or asyncio."""

    def connect(self, context: ssl.SSLContext) -> Connection:
        """Returns a connection, which dials with its first request."""

    def signal(self) -> Signal:
        """Returns a new signal."""

    def current(self) -> bool:
        """Reports whether this thread may use the other methods."""

    def actor(self) -> object:
        """Returns the current thread or task."""

    def call(self, function: Callable[[], None]) -> None:
        """Calls a function where the runtime is current, at once if possible. Any thread may use this method."""

    def spawn(self, name: str, job: Job) -> None:
        """Runs a job in the background. The job must end when the client is closed."""

    def detach(self, name: str, job: Job) -> None:
        """Runs a callback of the user in the background, even if the client is closed meanwhile."""

    async def shield(self, job: Job) -> None:
        """Runs a job, which continues if the caller is cancelled. close waits for the job."""

    def turn(self, timeout: float) -> AbstractAsyncContextManager[None]:
        """Waits until a further call may run, and raises Unavailable after the timeout."""

    async def close(self) -> None:
        """Closes the remaining streams."""


def check_callback(name: str, callback: Callable[[Any], object] | None) -> None:
    """Raises TypeError if notify could not call a function, which would otherwise show only in an emergency."""
    if callback is None:
        return
    try:
        inspect.signature(callback, follow_wrapped=False).bind(None)
    except TypeError:
        raise TypeError(f"{name} must be a function with one argument, as in lambda _: event.set()") from None
    except ValueError:
        # Some built-in functions have no signature.
        pass


async def notify(callback: Callable[[Any], object], argument: object) -> None:
    """Calls a function of the user, and logs its exception."""
    try:
        result = callback(argument)
        if inspect.iscoroutine(result):
            await result
    except Exception:
        log.exception("the callback %r has failed", callback)
