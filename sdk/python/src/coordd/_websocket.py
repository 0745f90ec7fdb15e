"""WebSockets. wsproto handles the frames."""

import base64
import json
import os

import wsproto.connection
from wsproto.events import CloseConnection, Ping, TextMessage

from . import _http
from ._errors import Failure, Refused
from ._http import Channel, Message, Request

# No message of gRPC is larger.
MAX_MESSAGE = 2 << 30


class Codec:
    """The frames of one connection."""

    def __init__(self) -> None:
        self._protocol = wsproto.connection.Connection(wsproto.ConnectionType.CLIENT)
        self._fragments = bytearray()

    def text(self, message: Message) -> bytes:
        """Returns a frame with a request."""
        return self._protocol.send(TextMessage(json.dumps(message)))

    def ping(self) -> bytes:
        """Returns a frame that the member must answer."""
        return self._protocol.send(Ping())

    def pong(self, ping: Ping) -> bytes:
        """Returns the answer to a ping."""
        return self._protocol.send(ping.response())

    def feed(self, data: bytes) -> None:
        """Adds received bytes."""
        self._protocol.receive_data(data)

    def next(self) -> bytes | Ping | None:
        """Returns the next whole message or ping, or None if more bytes are needed."""
        for event in self._protocol.events():
            match event:
                case Ping():
                    return event
                case CloseConnection():
                    raise Failure(f"the WebSocket of the watch has ended: {event.reason or event.code}")
                case TextMessage():
                    self._fragments += event.data.encode()
                    if len(self._fragments) > MAX_MESSAGE:
                        raise Failure("a WebSocket message is too large")
                    if event.message_finished:
                        message = bytes(self._fragments)
                        self._fragments.clear()
                        return message
        return None


async def upgrade(channel: Channel, url: str, headers: dict[str, str], timeout: float) -> None:
    """Turns a new connection into a WebSocket for watches."""
    headers = headers | {
        "Connection": "Upgrade",
        "Upgrade": "websocket",
        "Sec-WebSocket-Version": "13",
        "Sec-WebSocket-Key": base64.b64encode(os.urandom(16)).decode(),
    }
    status, body = await channel.exchange(Request("GET", "/v3/watch"), headers, timeout)
    if status in (200, 405, 426, 501):
        raise Refused(
            f"{url} accepts no WebSocket, which a watch needs: let the proxy pass on the headers Upgrade and "
            "Connection with HTTP/1.1, as in coordd's examples/proxies/nginx.conf"
        )
    if status != 101:
        # With this status, decode always raises.
        _http.decode(body, status)
