"""The runtime of AsyncClient.

Each operation of httpx runs in a task of its own. httpx implements timeouts by cancelling the current task, and some
versions can swallow another cancellation at that moment, or leave Task.cancelling raised. In the user's task, a block
could then continue after its lock is lost.
"""

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator, Callable, Coroutine
from typing import Any, TypeVar

import httpx

from ._errors import Unavailable
from ._http import MAX_IDLE
from ._runtime import LIMITS, Job

T = TypeVar("T")

# A program that cancels all tasks in order to exit has normally closed its event loop after this time.
_RESTART_DELAY = 0.1


def _start(group: set[asyncio.Task[Any]], coroutine: Coroutine[Any, Any, T], name: str) -> asyncio.Task[T]:
    """Starts a task, which is in a group until it ends. The event loop itself keeps no task alive."""
    task = asyncio.create_task(coroutine, name=f"coordd {name}")
    group.add(task)
    task.add_done_callback(group.discard)
    return task


async def _cancel(group: set[asyncio.Task[Any]]) -> None:
    """Cancels the other tasks of a group until they have ended."""
    while others := {task for task in group if not task.done() and task is not asyncio.current_task()}:
        for task in others:
            task.cancel()
        await asyncio.wait(others, timeout=1)


async def _within(seconds: float, wait: Coroutine[Any, Any, object]) -> bool:
    """Reports whether a wait has ended in time."""
    task = asyncio.current_task()
    assert task
    earlier = task.cancelling()
    try:
        async with asyncio.timeout(None if seconds == float("inf") else seconds) as timeout:
            await wait
    except TimeoutError:
        return False
    except asyncio.CancelledError:
        # Before Python 3.11.3, a timeout ends in this way in a task that cleans up after a cancellation.
        if timeout.expired() and task.cancelling() <= earlier:
            return False
        raise
    return True


def _result(task: asyncio.Task[T]) -> T:
    if task.cancelled():
        raise ConnectionAbortedError("the connection is closed")
    return task.result()


class Connection:
    """Implements _runtime.Connection."""

    def __init__(self, runtime: "Tasks", context: ssl.SSLContext) -> None:
        self.context = context
        self._runtime = runtime
        self._transport = httpx.AsyncHTTPTransport(verify=context, limits=LIMITS, trust_env=False)
        self._upgrade: httpx.Response | None = None
        self._stream: Any = None
        # This is the TCP stream until its TLS handshake is complete. httpcore leaks it after a cancellation.
        self._handshaking: Any = None
        self._operations: set[asyncio.Task[Any]] = set()
        # A read outlives a timeout or a cancellation of its caller, so that no bytes are lost.
        self._reading: asyncio.Task[bytes] | None = None

    async def send(self, request: httpx.Request) -> httpx.Response:
        return await self._finish(self._send(request))

    async def read(self, timeout: float) -> bytes | None:
        task = self._reading = self._reading or self._begin(self._stream.read(1 << 16))
        await asyncio.wait([task], timeout=timeout)
        if not task.done():
            return None
        self._reading = None
        return _result(task)

    async def write(self, data: bytes, timeout: float) -> None:
        await self._finish(self._stream.write(data, timeout))

    def close(self) -> None:
        if self in self._runtime.connections:
            self._runtime.connections.remove(self)
            _start(self._runtime.closing, self._close(), "close")

    def _begin(self, operation: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        task = _start(self._operations, operation, "I/O")
        # If the caller is gone, asyncio would log the exception as never retrieved.
        task.add_done_callback(lambda _: task.cancelled() or task.exception())
        return task

    async def _finish(self, operation: Coroutine[Any, Any, T]) -> T:
        task = self._begin(operation)
        await asyncio.wait([task])
        return _result(task)

    async def _send(self, request: httpx.Request) -> httpx.Response:
        if request.url.scheme == "https":
            request.extensions = {**request.extensions, "trace": self._trace}
        try:
            response = await self._transport.handle_async_request(request)
        except Exception as error:
            # Debian 12's httpcore does not translate all errors of a handshake.
            if self._handshaking:
                raise httpx.ConnectError(str(error) or type(error).__name__) from error
            raise
        if response.status_code == 101:
            self._upgrade = response
            self._stream = response.extensions["network_stream"]
        else:
            await response.aread()
        return response

    async def _trace(self, event: str, details: dict[str, Any]) -> None:
        if event == "connection.connect_tcp.complete":
            self._handshaking = details["return_value"]
        elif event == "connection.start_tls.complete":
            self._handshaking = None

    async def _close(self) -> None:
        await _cancel(self._operations)
        if self._handshaking:
            await self._handshaking.aclose()
        if self._upgrade:
            await self._upgrade.aclose()
        await self._transport.aclose()


class Signal(asyncio.Event):
    """Implements _runtime.Signal."""

    async def sleep(self, seconds: float) -> None:
        await _within(seconds, self.wait())


class Tasks:
    """Implements _runtime.Runtime."""

    def __init__(self) -> None:
        self.connections: set[Connection] = set()
        self.closing: set[asyncio.Task[Any]] = set()
        self._loop = asyncio.get_running_loop()
        self._jobs: set[asyncio.Task[Any]] = set()
        self._callbacks: set[asyncio.Task[Any]] = set()
        self._shielded: set[asyncio.Task[Any]] = set()
        # Without this bound, a large gather would take the descriptors and the CPU time that renewals need.
        self._turns = asyncio.Semaphore(MAX_IDLE)
        self._closed = False

    def connect(self, context: ssl.SSLContext) -> Connection:
        connection = Connection(self, context)
        self.connections.add(connection)
        return connection

    def signal(self) -> Signal:
        return Signal()

    def current(self) -> bool:
        try:
            return asyncio.get_running_loop() is self._loop
        except RuntimeError:
            return False

    def actor(self) -> object:
        return asyncio.current_task()

    def call(self, function: Callable[[], None]) -> None:
        if self.current():
            function()
        elif not self._loop.is_closed():
            self._loop.call_soon_threadsafe(function)

    def spawn(self, name: str, job: Job) -> None:
        # Many programs cancel all tasks at a signal, and then finish their work. Their locks still need the jobs.
        def restart(task: asyncio.Task[None]) -> None:
            if task.cancelled():
                self._loop.call_later(_RESTART_DELAY, self.spawn, name, job)

        if not self._closed:
            _start(self._jobs, job(), name).add_done_callback(restart)

    def detach(self, name: str, job: Job) -> None:
        _start(self._callbacks, job(), name)

    async def shield(self, job: Job) -> None:
        await asyncio.shield(_start(self._shielded, job(), "cleanup"))

    @contextlib.asynccontextmanager
    async def turn(self, timeout: float) -> AsyncIterator[None]:
        if not await _within(timeout, self._turns.acquire()):
            raise Unavailable(f"the call has waited {timeout:.3g} s for earlier calls of this client, and was not sent")
        try:
            yield
        finally:
            self._turns.release()

    async def close(self) -> None:
        self._closed = True
        await _cancel(self._jobs)
        if self._shielded:
            await asyncio.wait(self._shielded)
        for connection in list(self.connections):
            connection.close()
        if self.closing:
            await asyncio.wait(self.closing)
