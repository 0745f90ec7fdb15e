import pytest
from members import LIMIT
from wsproto.events import Ping

from coordd import _websocket
from coordd._errors import Failure


def parse(data, step):
    codec = _websocket.Codec()
    for at in range(0, len(data), step):
        codec.feed(data[at : at + step])
        yield from iter(codec.next, None)


@pytest.mark.parametrize("step", [1, 7, 1 << 20])
def test_fragments_around_a_ping(step):
    frames = [
        b"\x01\x7e\x01\x00" + b"a" * 256,
        b"\x89\x02hi",
        b"\x80\x7f" + (70_000).to_bytes(8) + b"b" * 70_000,
        b"\x81\x00",
    ]
    assert list(parse(b"".join(frames), step)) == [Ping(b"hi"), b"a" * 256 + b"b" * 70_000, b""]


def test_size_is_bounded(monkeypatch):
    monkeypatch.setattr(_websocket, "MAX_MESSAGE", 2)
    with pytest.raises(Failure, match="too large"):
        list(parse(b"\x01\x01a\x00\x02bc", 1))


@pytest.mark.parametrize("frame", [b"\x88\x00", b"\xff\x00"], ids=["close", "invalid"])
def test_end_of_the_stream(frame):
    with pytest.raises(Failure, match="has ended"):
        list(parse(frame, 1))


@pytest.mark.parametrize("size", [1, 200, 60_000])
def test_member_reads_requests_of_each_size(c, size):
    with c.watch("w" * size) as events:
        assert c.put("w" * size, "") == events.poll(LIMIT).revision
