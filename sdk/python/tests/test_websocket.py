import contextlib
import random

import pytest
from members import LIMIT

from coordd._errors import Failure
from coordd._websocket import MAX_MESSAGE, PING, TEXT, Parser


def parse(data, step):
    parser = Parser()
    for at in range(0, len(data), step):
        parser.buffer += data[at : at + step]
        yield from iter(parser.next, None)


@pytest.mark.parametrize("step", [1, 7, 1 << 20])
def test_fragments_around_a_ping(step):
    frames = [
        b"\x01\x7e\x01\x00" + b"a" * 256,
        b"\x89\x02hi",
        b"\x80\x7f" + (70_000).to_bytes(8) + b"b" * 70_000,
        b"\x81\x00",
    ]
    assert list(parse(b"".join(frames), step)) == [(PING, b"hi"), (TEXT, b"a" * 256 + b"b" * 70_000), (TEXT, b"")]


def test_size_is_bounded():
    with pytest.raises(Failure, match="too large"):
        list(parse(b"\x01\x01a\x80\x7f" + MAX_MESSAGE.to_bytes(8), 1))


def test_arbitrary_bytes_parse_alike_in_any_pieces():
    def until_failure(data, step):
        with contextlib.suppress(Failure):
            yield from parse(data, step)

    rng = random.Random(1)
    for _ in range(2000):
        data = bytes(rng.choices(b"\0\0\0\1\2\x7e\x7f\x80\x81\x89", k=40))
        assert list(until_failure(data, 1)) == list(until_failure(data, 40))


@pytest.mark.parametrize("size", [1, 200, 60_000])
def test_member_reads_requests_of_each_size(c, size):
    with c.watch("w" * size) as events:
        assert c.put("w" * size, "") == events.poll(LIMIT).revision
