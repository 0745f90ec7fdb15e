"""The part of WebSocket (RFC 6455) that a watch needs: JSON messages and pings, without extensions.

httpx makes the connection and the upgrade, but has no frames.
"""

import base64
import itertools
import json
import os
import struct

from . import _http
from ._errors import Failure, Refused
from ._http import Message
from ._runtime import Connection

TEXT = 1
CLOSE = 8
PING = 9
PONG = 10
_FINAL = 0x80
_MASKED = 0x80

# No message of gRPC is larger.
MAX_MESSAGE = 2 << 30


def frame(opcode: int, payload: bytes = b"") -> bytes:
    """Returns a client's frame."""
    size = len(payload)
    if size < 126:
        header = struct.pack("!BB", _FINAL | opcode, _MASKED | size)
    elif size < 1 << 16:
        header = struct.pack("!BBH", _FINAL | opcode, _MASKED | 126, size)
    else:
        header = struct.pack("!BBQ", _FINAL | opcode, _MASKED | 127, size)
    mask = os.urandom(4)
    return header + mask + bytes(a ^ b for a, b in zip(payload, itertools.cycle(mask)))


def text(message: Message) -> bytes:
    """Returns a frame with a request."""
    return frame(TEXT, json.dumps(message).encode())


class Parser:
    """Splits the bytes from a server into messages and control frames."""

    def __init__(self) -> None:
        self.buffer = bytearray()
        self._fragments = bytearray()

    def next(self) -> tuple[int, bytes] | None:
        """Returns the next opcode with its whole payload, or None if more bytes are needed."""
        buffer = self.buffer
        while len(buffer) >= 2:
            first, size = buffer[:2]
            if size & _MASKED:
                raise Failure("the server has sent a masked WebSocket frame")
            start = {126: 4, 127: 10}.get(size, 2)
            if start > 2:
                size = int.from_bytes(buffer[2:start])
            if len(self._fragments) + size > MAX_MESSAGE:
                raise Failure("a WebSocket message is too large")
            if len(buffer) < start + size:
                break
            payload = buffer[start : start + size]
            del buffer[: start + size]
            opcode = first & 0x0F
            if opcode >= CLOSE:
                return opcode, bytes(payload)
            self._fragments += payload
            if first & _FINAL:
                message = bytes(self._fragments)
                self._fragments.clear()
                return TEXT, message
        return None


async def upgrade(connection: Connection, url: str, headers: dict[str, str], timeout: float) -> None:
    """Turns a new connection into a WebSocket."""
    headers = headers | {
        "Connection": "Upgrade",
        "Upgrade": "websocket",
        "Sec-WebSocket-Version": "13",
        "Sec-WebSocket-Key": base64.b64encode(os.urandom(16)).decode(),
    }
    with _http.failures():
        response = await connection.send(_http.request("GET", url, headers, b"", timeout))
    if response.status_code in (200, 405, 426, 501):
        raise Refused(
            f"{url} accepts no WebSocket, which a watch needs: let the proxy pass on the headers Upgrade and "
            "Connection with HTTP/1.1, as in coordd's examples/proxies/nginx.conf"
        )
    if response.status_code != 101:
        # With this status, decode always raises.
        _http.decode(response.content, response.status_code)
