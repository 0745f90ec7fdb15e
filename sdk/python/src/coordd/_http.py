"""Single HTTP requests, and the reuse of their connections. h11 handles the syntax.

Each request has a connection to itself, which returns to the pool only after a complete exchange. The pool consists of
deques, whose operations are atomic, so it needs no mutex. No redirect or proxy variable can send a token elsewhere.
"""

import binascii
import io
import json
import os
import ssl
from collections import deque
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote, urlsplit

import h11

from . import _clock, _net
from ._errors import UNKNOWN, Failure, LimitExceeded, Misfit, NotSent, Silence, from_api
from ._settings import Certificates, Reloader

Message = dict[str, Any]

MAX_IDLE = 32

# No message of gRPC is larger as JSON.
MAX_RESPONSE = 4 << 30

# Proxies close connections that are idle for a minute.
_IDLE_TIME = 30

# This is the default of --max-request-bytes in base64.
_LARGE = 2 << 20

# This marks the place of bytes in a request. It is random, so that no text of a request contains it.
_PLACE = os.urandom(16).hex()

_ADVICE = {400: " (a secure cluster needs credentials= or cacert=)", 404: " (is that the peer port?)"}


@dataclass(frozen=True, slots=True)
class Request:
    """A request for any endpoint. A response with more bytes than the limit raises LimitExceeded."""

    method: str
    path: str
    body: bytes = b""
    limit: int = MAX_RESPONSE


def encode(request: Message) -> bytes:
    """Returns a request as JSON, with bytes in base64.

    The base64 is inserted afterwards, because the JSON encoder's search for characters to escape would double the cost.
    """
    values: list[bytes] = []

    def reserve(value: bytes) -> str:
        values.append(binascii.b2a_base64(value, newline=False))
        return _PLACE

    texts = json.dumps(request, default=reserve).encode().split(_PLACE.encode())
    return b"".join(part for pair in zip(texts, [*values, b""], strict=True) for part in pair)


def decode(data: bytes, status: int = 200) -> Message:
    """Returns a member's response, or one message of a stream. It raises the error that the data describe."""
    try:
        message = json.loads(data)
    except (json.JSONDecodeError, UnicodeDecodeError):
        message = None
    match message:
        case {"header": dict()} if status == 200:
            return dict(message)
        case {"result": {"header": dict()} as result} if status == 200:
            return dict(result)
        case {"revision": int(), "keys": list()} if status == 200:
            # This is a list from /v1/kv/.
            return {"header": {}, **message}
        case {"message": str(text), "code": int(code)} | {"error": {"message": str(text), "code": int(code)}}:
            # Some errors have the code Unknown only for etcd's clients. Their status is more exact.
            final = code == UNKNOWN and 400 <= status < 500
            raise from_api(text, 0 if final else code, message.get("reason", ""))
    excerpt = " ".join(data[:200].decode(errors="replace").split())
    text = f"status {status}, but no response of coordd's API: {excerpt}"
    if status in (408, 429):
        raise NotSent(text)
    if 300 <= status < 500:
        raise Misfit(text + _ADVICE.get(status, ""))
    raise Failure(text)


class Endpoint:
    """The parts of a URL, and the idle connections to it."""

    def __init__(self, url: str) -> None:
        parts = urlsplit(url)
        self.tls = parts.scheme == "https"
        self.host = _net.Host(parts.hostname or "", parts.port or (443 if self.tls else 80))
        self.authority = parts.netloc if parts.netloc.isascii() else parts.netloc.encode("idna").decode()
        self.prefix = quote(parts.path, safe="/%:@!$&'()*+,;=")
        self.idle: deque[Channel] = deque()

    def trim(self, count: int) -> None:
        """Closes the oldest idle connections, until count remain."""
        try:
            while len(self.idle) > count:
                self.idle.popleft().connection.close()
        except IndexError:
            pass


class Channel:
    """One HTTP connection. After an error, it must be closed."""

    def __init__(self, endpoint: Endpoint, connection: _net.Connection, context: ssl.SSLContext | None) -> None:
        self.connection = connection
        self.context = context
        # The channel can take another request until this time.
        self.expires = 0.0
        self._authority = endpoint.authority
        self._prefix = endpoint.prefix
        self._http = h11.Connection(h11.CLIENT)
        # This tells whether the whole request has been sent.
        self._sent = False

    async def exchange(self, request: Request, headers: dict[str, str], timeout: float) -> tuple[int, bytes]:
        """Returns the status and the body. The timeout applies to each wait for the network."""
        self.expires = 0
        await self._write(self._encode(request, headers), timeout)
        try:
            status, body = await self._response(timeout, request.limit)
        except h11.RemoteProtocolError as error:
            raise Failure(f"the response is invalid or incomplete: {error}") from None
        rest, _ = self._http.trailing_data
        if status == 101:
            self.connection.unread = rest
        elif self._sent and not rest and self._http.our_state is self._http.their_state is h11.DONE:
            self._http.start_next_cycle()
            self.expires = _clock.now() + _IDLE_TIME
        return status, body

    async def _write(self, data: bytes, timeout: float) -> None:
        self._sent = await self.connection.write(data, timeout, until_answered=True)

    def _encode(self, request: Request, headers: dict[str, str]) -> bytes:
        fields = [("Host", self._authority), *headers.items()]
        if request.body:
            fields.append(("Content-Length", str(len(request.body))))
        try:
            head = h11.Request(method=request.method, target=self._prefix + request.path, headers=fields)
        except (h11.LocalProtocolError, UnicodeEncodeError):
            # The text of the error would show the token.
            raise Misfit("the endpoint or the token has a character that HTTP does not allow") from None
        return b"".join(self._http.send(event) or b"" for event in (head, h11.Data(request.body), h11.EndOfMessage()))

    async def _response(self, timeout: float, limit: int) -> tuple[int, bytes]:
        status = 0
        interim = False
        parts = []
        size = 0
        while True:
            event = self._http.next_event()
            if isinstance(event, h11.Response):
                status = event.status_code
            elif isinstance(event, h11.InformationalResponse):
                interim = True
            elif isinstance(event, h11.Data):
                parts.append(event.data)
                size += len(event.data)
                if size > limit:
                    raise LimitExceeded(f"the response has more than {limit} bytes")
            elif isinstance(event, h11.EndOfMessage):
                return status, b"".join(parts)
            elif event is h11.PAUSED:
                return 101, b""
            elif event is h11.NEED_DATA:
                if interim and not status and not self._sent:
                    # An interim response, such as 100 Continue, is no refusal, so the rest of the request follows.
                    await self._write(b"", timeout)
                data = await self.connection.read(_clock.now() + timeout)
                if data is None:
                    raise Silence("no response in time")
                if not data and not status:
                    raise Failure("the connection was closed without a response")
                self._http.receive_data(data)


class Pool:
    """The idle connections of a client, at most MAX_IDLE for each endpoint."""

    def __init__(self, urls: list[str], certificates: Certificates) -> None:
        self._certificates = Reloader(certificates)
        self._endpoints = {url: Endpoint(url) for url in urls}
        self._closed = False

    async def connect(self, url: str, timeout: float) -> Channel:
        """Returns a new connection."""
        endpoint = self._endpoints[url]
        context = await self._context(endpoint)
        return Channel(endpoint, await _net.connect(endpoint.host, context, timeout), context)

    async def send(self, url: str, request: Request, headers: dict[str, str], timeout: float) -> list[Message]:
        """Sends one request, and returns the messages of its response."""
        endpoint = self._endpoints[url]
        channel = self._take(endpoint, await self._context(endpoint)) or await self.connect(url, timeout)
        try:
            status, body = await channel.exchange(request, headers, timeout)
        except BaseException as error:
            channel.connection.close()
            # A proxy may hang up instead of passing on the member's refusal.
            if type(error) is Failure and len(request.body) > _LARGE:
                raise Failure(f"{error}: the request may be too large for --max-request-bytes") from error
            raise
        if channel.expires:
            endpoint.idle.append(channel)
            endpoint.trim(0 if self._closed else MAX_IDLE)
        else:
            channel.connection.close()
        if status != 200 or not body:
            return [decode(body, status)]
        # BytesIO finds line breaks much faster than splitlines.
        return [decode(line) for line in io.BytesIO(body)]

    def drop(self, url: str) -> None:
        """Closes the idle connections to an endpoint."""
        self._endpoints[url].trim(0)

    def close(self) -> None:
        """Closes all idle connections, and the others when their requests end."""
        self._closed = True
        for endpoint in self._endpoints.values():
            endpoint.trim(0)

    async def _context(self, endpoint: Endpoint) -> ssl.SSLContext | None:
        return await self._certificates.context() if endpoint.tls else None

    def _take(self, endpoint: Endpoint, context: ssl.SSLContext | None) -> Channel | None:
        """Returns an idle connection that is still open. A write on another one would have an unknown outcome."""
        while True:
            try:
                channel = endpoint.idle.pop()
            except IndexError:
                return None
            if channel.context is context and _clock.now() < channel.expires and channel.connection.quiet():
                return channel
            channel.connection.close()
