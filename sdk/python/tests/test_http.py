import socket

from members import HOST, LIMIT

from coordd import _http, _net
from coordd._waits import block


def test_interim_response_does_not_end_an_upload(background):
    # This is more than the buffers of the sockets take.
    body = b"x" * (32 << 20) + b"\n"

    def serve(listener):
        with listener.accept()[0] as peer, peer.makefile("rb") as lines:
            peer.sendall(b"HTTP/1.1 100 Continue\r\n\r\n")
            if body in lines:
                peer.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")

    with socket.create_server((HOST, 0)) as listener:
        background(lambda: serve(listener))
        endpoint = _http.Endpoint(f"http://{HOST}:{listener.getsockname()[1]}")
        channel = _http.Channel(endpoint, block(_net.connect(endpoint.host, None, LIMIT)), None)
        try:
            assert block(channel.exchange(_http.Request("POST", "/", body), {}, LIMIT)) == (200, b"ok")
            assert channel.expires
        finally:
            channel.connection.close()
