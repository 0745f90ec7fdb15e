"""Single HTTP requests, and the reuse of their connections.

Each request has a connection to itself. In httpx's shared pool, waiters for locks would compete with renewals, and
renewed certificates could not replace the old ones while a request is open. Requests go to httpx's transports
directly, so no redirect or proxy variable can send a token elsewhere.
"""

import contextlib
import functools
import json
import ssl
import threading
from collections.abc import Iterator
from typing import Any

import httpcore
import httpx

from ._errors import UNKNOWN, Distrusted, Failure, Misfit, NotSent, Silence, from_api
from ._runtime import Connection, Runtime
from ._settings import Certificates

Message = dict[str, Any]

MAX_IDLE = 32

# This is the default of --max-request-bytes in base64.
_LARGE = 2 << 20

_ADVICE = {400: " (a secure cluster needs credentials= or cacert=)", 404: " (is that the peer port?)"}

_parse_url = functools.lru_cache(maxsize=256)(httpx.URL)


def request(method: str, url: str, headers: dict[str, str], body: bytes, timeout: float) -> httpx.Request:
    """Returns a request, whose timeout applies to each wait for the network."""
    timeouts = dict.fromkeys(("connect", "read", "write", "pool"), timeout)
    return httpx.Request(method, _parse_url(url), headers=headers, content=body, extensions={"timeout": timeouts})


@contextlib.contextmanager
def failures() -> Iterator[None]:
    """Turns errors of the network into a Failure."""
    try:
        yield
    except (httpx.RequestError, httpcore.NetworkError, httpcore.TimeoutException, OSError) as error:
        raise _classify(error) from error


def _classify(error: Exception) -> Failure:
    cause: BaseException | None = error
    while cause:
        # With TLS 1.3, a client learns only after its request that its certificate was rejected.
        if isinstance(cause, ssl.SSLError):
            reason = getattr(cause, "reason", None) or ""
            if "CERTIFICATE" in reason or "UNKNOWN_CA" in reason:
                return Distrusted(str(cause))
            if reason in ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE") and isinstance(error, httpx.ConnectError):
                return Misfit(f"{cause}: this endpoint seems to have no TLS, so use http:// without certificates")
            break
        cause = cause.__cause__ or next((arg for arg in cause.args if isinstance(arg, Exception)), None)
    text = str(error) or type(error).__name__
    if isinstance(error, httpx.ConnectError | httpx.ConnectTimeout):
        return NotSent(f"cannot connect: {text}")
    if isinstance(error, httpx.ReadTimeout):
        return Silence("no response in time")
    return Failure(text)


def decode(data: bytes, status: int = 200) -> Message:
    """Returns a member's response, or one message of a stream. It raises the error that the data describe."""
    try:
        message = json.loads(data)
    except ValueError:
        message = None
    match message:
        case {"header": dict()} if status == 200:
            return dict(message)
        case {"result": {"header": dict()} as result} if status == 200:
            return dict(result)
        case {"message": str(text), "code": int(code)} | {"error": {"message": str(text), "code": int(code)}}:
            # Some errors have the code Unknown only for etcd's clients. Their status is more exact.
            final = code == UNKNOWN and 400 <= status < 500
            raise from_api(text, 0 if final else code, message.get("reason", ""))
    excerpt = " ".join(data[:200].decode(errors="replace").split())
    text = f"status {status}, but no response of coordd's API: {excerpt}"
    if 300 <= status < 500 and status not in (408, 429):
        raise Misfit(text + _ADVICE.get(status, ""))
    raise Failure(text)


class Pool:
    """The idle connections of a client, at most MAX_IDLE for each endpoint."""

    def __init__(self, runtime: Runtime, certificates: Certificates) -> None:
        self._runtime = runtime
        self._certificates = certificates
        self._mutex = threading.RLock()
        self._idle: dict[str, list[Connection]] = {}
        self._closed = False

    async def post(self, url: str, path: str, headers: dict[str, str], body: bytes, timeout: float) -> list[Message]:
        """Sends one request, and returns the messages of its response."""
        connection = self._take(url)
        try:
            with failures():
                response = await connection.send(request("POST", f"{url}/v3/{path}", headers, body, timeout))
        except BaseException as error:
            connection.close()
            # A member refuses such a request before it has read all of it, so httpx may miss the response.
            if type(error) is Failure and len(body) > _LARGE:
                raise Failure(f"{error}: the request may be too large for --max-request-bytes") from error
            raise
        self._give_back(url, connection)
        if response.status_code != 200 or not response.content:
            return [decode(response.content, response.status_code)]
        return [decode(line) for line in response.content.splitlines()]

    def drop(self, url: str) -> None:
        """Closes the idle connections to an endpoint."""
        with self._mutex:
            for connection in self._idle.pop(url, []):
                connection.close()

    def close(self) -> None:
        """Closes all idle connections, and the others when their requests end."""
        with self._mutex:
            self._closed = True
            for url in list(self._idle):
                self.drop(url)

    def _take(self, url: str) -> Connection:
        context = self._certificates.context()
        with self._mutex:
            while idle := self._idle.get(url):
                connection = idle.pop()
                if connection.context is context:
                    return connection
                connection.close()
        return self._runtime.connect(context)

    def _give_back(self, url: str, connection: Connection) -> None:
        with self._mutex:
            idle = self._idle.setdefault(url, [])
            if self._closed or len(idle) >= MAX_IDLE:
                connection.close()
            else:
                idle.append(connection)
