"""The runtime of Client, whose coroutines block and never suspend."""

import contextlib
import socket
import ssl
import threading
import weakref
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar, cast

import httpcore
import httpx

from ._runtime import LIMITS, Job, log

T = TypeVar("T")


def run(coroutine: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine of this runtime to its end."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        return cast(T, end.value)
    raise TypeError("a callback of Client must not await anything: use AsyncClient")


def _run_job(name: str, job: Job) -> None:
    try:
        run(job())
    except SystemExit:
        log.error("sys.exit in a callback (%s) ends only its thread, and the program continues: use os._exit", name)


class Connection:
    """Implements _runtime.Connection."""

    def __init__(self, context: ssl.SSLContext) -> None:
        self.context = context
        self.upgrade: httpx.Response | None = None
        self._transport = httpx.HTTPTransport(verify=context, limits=LIMITS, trust_env=False)
        self._stream: Any = None
        # The mutex keeps close from freeing a descriptor that another thread still uses.
        self._mutex = threading.RLock()

    async def send(self, request: httpx.Request) -> httpx.Response:
        response = self._transport.handle_request(request)
        stream = response.extensions["network_stream"]
        if stream is not self._stream:
            self._stream = stream
            # Debian 12's httpcore leaves Nagle's algorithm on, which delays each further request by 40 ms.
            with contextlib.suppress(OSError):
                stream.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if response.status_code == 101:
            self.upgrade = response
        else:
            response.read()
        return response

    async def read(self, timeout: float) -> bytes | None:
        try:
            with self._mutex:
                return cast(bytes, self._stream.read(1 << 16, timeout))
        except httpcore.ReadTimeout:
            return None

    async def write(self, data: bytes, timeout: float) -> None:
        with self._mutex:
            self._stream.write(data, timeout)

    def close(self) -> None:
        if self.upgrade:
            # The method of SSLSocket would discard the state of TLS during the read of another thread.
            with contextlib.suppress(OSError):
                socket.socket.shutdown(self._stream.get_extra_info("socket"), socket.SHUT_RDWR)
        with self._mutex:
            if self.upgrade:
                self.upgrade.close()
            self._transport.close()


class Signal(threading.Event):
    """Implements _runtime.Signal."""

    async def sleep(self, seconds: float) -> None:
        self.wait(min(seconds, threading.TIMEOUT_MAX))


class Threads:
    """Implements _runtime.Runtime."""

    def __init__(self) -> None:
        self._mutex = threading.RLock()
        self._connections: weakref.WeakSet[Connection] = weakref.WeakSet()

    def connect(self, context: ssl.SSLContext) -> Connection:
        connection = Connection(context)
        with self._mutex:
            self._connections.add(connection)
        return connection

    def signal(self) -> Signal:
        return Signal()

    def current(self) -> bool:
        return True

    def actor(self) -> object:
        return threading.current_thread()

    def call(self, function: Callable[[], None]) -> None:
        function()

    def spawn(self, name: str, job: Job) -> None:
        threading.Thread(target=_run_job, args=(name, job), name=f"coordd {name}", daemon=True).start()

    def detach(self, name: str, job: Job) -> None:
        try:
            threading.Thread(target=_run_job, args=(name, job), name=f"coordd {name}", daemon=False).start()
        except RuntimeError:
            # The process has too many threads, or is exiting. The callback must still stop the work.
            _run_job(name, job)

    async def shield(self, job: Job) -> None:
        await job()

    def turn(self, timeout: float) -> contextlib.nullcontext[None]:
        # The number of threads already bounds that of the calls.
        return contextlib.nullcontext()

    async def close(self) -> None:
        with self._mutex:
            streams = [connection for connection in self._connections if connection.upgrade]
        for connection in streams:
            connection.close()
