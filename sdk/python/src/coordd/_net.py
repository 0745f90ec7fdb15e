"""Name look-ups, TCP and TLS, on sockets that never block. All errors of the network become a Failure.

The codec idna is imported in advance, because the first handshake would otherwise read its files on an engine's thread.
"""

import _socket
import contextlib
import encodings.idna  # noqa: F401
import errno
import os
import selectors
import socket
import ssl
import threading
from typing import Any

from . import _clock
from ._errors import Distrusted, Failure, Misfit, NotSent
from ._waits import Flag, NoThread, Process, Wait, over, start_once

_CHUNK = 1 << 16

# A host that has addresses from an earlier look-up waits only this long for new ones.
_REFRESH_TIME = 0.25

_NO_SIGPIPE = getattr(socket, "MSG_NOSIGNAL", 0)

# These are a family and an address of that family.
Address = tuple[int, Any]


class Socket(_socket.socket):
    """A socket that closes with its last reference, so an interrupted call cannot leak it.

    The finalizer is written in C. One in Python would swallow the exception of a signal handler.
    """

    __del__ = _socket.socket.close


def _failure(error: OSError, connected: bool = True) -> BaseException:
    """Returns the Failure for an error."""
    # The system always sets errno. This is the exception of a signal handler, often a TimeoutError.
    if error.errno is None:
        return error
    reason = getattr(error, "reason", None) or ""
    # With TLS 1.3, a client learns only after its request that its certificate was rejected.
    if "CERTIFICATE" in reason or "UNKNOWN_CA" in reason:
        return Distrusted(str(error))
    if connected:
        return Failure(str(error))
    if reason in ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE"):
        return Misfit(f"{error}: this endpoint seems to have no TLS, so use http:// without certificates")
    return NotSent(f"cannot connect: {error}")


class Host:
    """The addresses of an endpoint. A look-up cannot be interrupted, so one at a time runs in a thread of its own."""

    def __init__(self, name: str, port: int) -> None:
        self.name = name
        self._port = port
        self._running = threading.Lock()
        self._answered = Flag()
        self._addresses: list[Address] = []
        self._problem = ""

    async def addresses(self, deadline: float) -> list[Address]:
        """Returns the addresses. While the name server is slow or down, they are those of its last answer."""
        for family in socket.AF_INET, socket.AF_INET6:
            if _is_address(family, self.name):
                return [(family, (self.name, self._port))]
        answered = self._answered
        try:
            start_once(self._running, "look-up", self._look_up)
        except NoThread:
            if self._running.acquire(blocking=False):
                self._look_up()
        await answered.until(min(deadline, _clock.now() + _REFRESH_TIME) if self._addresses else deadline)
        if addresses := self._addresses:
            return addresses
        raise NotSent(f"cannot look up {self.name}: {self._problem if answered.is_set() else 'no answer in time'}")

    def _look_up(self) -> None:
        try:
            found = socket.getaddrinfo(self.name, self._port, type=socket.SOCK_STREAM)
            self._addresses = [(family, address) for family, _, _, _, address in found]
        except (OSError, UnicodeError) as error:
            self._problem = str(error)
            if getattr(error, "errno", None) != socket.EAI_AGAIN:
                self._addresses = []
        finally:
            # In this order, whoever has the new flag also starts a new look-up.
            self._running.release()
            answered = self._answered
            self._answered = Flag()
            answered.set()


def _is_address(family: int, name: str) -> bool:
    try:
        socket.inet_pton(family, name)
    except OSError as error:
        # A subclass comes from a signal handler.
        if type(error) is not OSError:
            raise
        return False
    return True


class Connection:
    """A stream of bytes with one user at a time. A cancelled read or write loses no bytes.

    A forked child shares the socket, so there a read or a write raises Closed.
    """

    def __init__(self, sock: Socket) -> None:
        self._socket = sock
        self._process = Process()
        self._tls: ssl.SSLObject | None = None
        self._unsent = memoryview(b"")
        self._ended = False
        # These are bytes that have arrived, but that read has not returned yet.
        self.unread = b""

    async def read(self, deadline: float, stop: Flag | None = None) -> bytes | None:
        """Returns the next bytes, no bytes at the end, or None at the deadline. In an engine, stop ends it earlier."""
        try:
            while (data := self._buffered()) is None:
                # This wait comes first, so that a busy stream cannot keep the other tasks from running.
                await self._wait(deadline, selectors.EVENT_READ, stop)
                if not self._receive() and over(deadline, stop):
                    return None
            return data
        except OSError as error:
            raise _failure(error) from None

    async def write(self, data: bytes, timeout: float, until_answered: bool = False) -> bool:
        """Sends bytes, and reports whether it has sent all. The timeout applies to each wait.

        With until_answered, it stops if the other side answers or hangs up, and read tells why. That is how members
        refuse a large request.
        """
        try:
            if self._tls:
                self._tls.write(data)
                data = self._outgoing.read()
            return await self._send(data, timeout, until_answered)
        except OSError as error:
            if until_answered and isinstance(error, ConnectionError) and error.errno:
                return False
            raise _failure(error) from None

    def quiet(self) -> bool:
        """Reports whether the other side has neither sent data nor hung up."""
        try:
            self._receive()
            data = self._buffered()
        except OSError as error:
            if error.errno is None:
                raise
            return False
        self.unread = data or b""
        return data is None

    def close(self) -> None:
        """Ends the connection, even if a forked child has a copy. In that child, it only closes the copy."""
        try:
            if not self._process.forked:
                self._socket.shutdown(socket.SHUT_RDWR)
        except OSError as error:
            if error.errno is None:
                raise
        self._socket.close()

    async def dial(self, address: Any, deadline: float) -> None:
        """Connects the socket, or raises OSError."""
        self._socket.setblocking(False)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        code = self._socket.connect_ex(address)
        while code in (errno.EINPROGRESS, errno.EALREADY, errno.EWOULDBLOCK, errno.EINTR):
            if _clock.now() >= deadline:
                code = errno.ETIMEDOUT
                break
            await self._wait(deadline, selectors.EVENT_WRITE)
            code = self._socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) or self._socket.connect_ex(address)
        if code not in (0, errno.EISCONN):
            raise OSError(code, os.strerror(code))

    async def start_tls(self, context: ssl.SSLContext, name: str, deadline: float) -> None:
        """Makes the handshake, or raises OSError."""
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=name)
        while True:
            try:
                # The last message of the handshake leaves together with the first request.
                return self._tls.do_handshake()
            except ssl.SSLWantReadError:
                pass
            except ssl.SSLError:
                # The alert tells the member's log why the handshake has failed.
                with contextlib.suppress(OSError):
                    self._socket.send(self._outgoing.read(), _NO_SIGPIPE)
                raise
            await self._send(self._outgoing.read(), deadline - _clock.now())
            await self._wait(deadline, selectors.EVENT_READ)
            if not self._receive() and _clock.now() >= deadline:
                raise OSError(errno.ETIMEDOUT, "the TLS handshake has timed out")

    def _wait(self, deadline: float, events: int, stop: Flag | None = None) -> Wait:
        return Wait(deadline, stop, self._socket.fileno(), events)

    async def _send(self, data: bytes, timeout: float, until_answered: bool = False) -> bool:
        self._unsent = memoryview(bytes(self._unsent) + data)
        deadline = _clock.now() + timeout
        while self._unsent:
            self._process.check()
            try:
                self._unsent = self._unsent[self._socket.send(self._unsent, _NO_SIGPIPE) :]
                deadline = _clock.now() + timeout
                continue
            except BlockingIOError:
                pass
            if until_answered and not self.quiet():
                return False
            if _clock.now() >= deadline:
                raise NotSent("the member does not read the request")
            await self._wait(deadline, selectors.EVENT_WRITE | (selectors.EVENT_READ if until_answered else 0))
        self._unsent = memoryview(b"")
        return True

    def _receive(self) -> bool:
        """Reads from the socket, and reports whether it had bytes or has ended."""
        self._process.check()
        try:
            data = self._socket.recv(_CHUNK)
        except BlockingIOError:
            return False
        if not data:
            self._ended = True
        if not self._tls:
            self.unread += data
        elif data:
            self._incoming.write(data)
        else:
            self._incoming.write_eof()
        return True

    def _buffered(self) -> bytes | None:
        """Returns the next bytes that have arrived, no bytes at the end, or None."""
        if data := self.unread:
            self.unread = b""
            return data
        if self._tls:
            try:
                return self._tls.read(_CHUNK)
            except (ssl.SSLWantReadError, ssl.SSLEOFError):
                pass
        return b"" if self._ended else None


async def connect(host: Host, context: ssl.SSLContext | None, timeout: float) -> Connection:
    """Returns a connection. The timeout covers the look-up, all addresses and the handshake."""
    deadline = _clock.after(timeout)
    addresses = await host.addresses(deadline)
    try:
        connection = await _dial(addresses, deadline)
        try:
            if context:
                await connection.start_tls(context, host.name, deadline)
        except BaseException:
            connection.close()
            raise
    except OSError as error:
        raise _failure(error, connected=False) from None
    return connection


async def _dial(addresses: list[Address], deadline: float) -> Connection:
    """Tries each address for its share of the time."""
    (family, address), *others = addresses
    share = (deadline - _clock.now()) / len(addresses)
    try:
        connection = Connection(Socket(family, socket.SOCK_STREAM))
        try:
            await connection.dial(address, _clock.now() + share)
        except BaseException:
            connection.close()
            raise
    except OSError as error:
        if not others or error.errno is None:
            raise
        return await _dial(others, deadline)
    return connection
