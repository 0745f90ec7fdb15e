import re

import pytest
from members import LIMIT, address, eventually

import coordd


@pytest.mark.parametrize("suffix", [b"/a", b"/../b//?#% \n", b"\xff\x00"])
def test_round_trip(c, name, suffix):
    key = name.encode() + suffix
    assert c.get(key) is None
    first = c.put(key, bytes(range(256)))
    second = c.put(key, '{"ä": 1}')
    entry = c.get(key)
    assert (entry.json(), entry.created, entry.revision, entry.version) == ({"ä": 1}, first, second, 2)
    assert c.get(entry.key, revision=first).value == bytes(range(256))
    assert [c.delete(key), c.delete(key)] == [1, 0]


def test_compare_and_swap(c, name):
    first = c.put(name, "a", if_revision=0)
    second = c.put(name, "", if_revision=first)
    for stale in 0, first:
        with pytest.raises(coordd.CompareFailed):
            c.put(name, "stale", if_revision=stale)
        with pytest.raises(coordd.CompareFailed):
            c.delete(name, if_revision=stale)
    assert c.get(name).value == b""
    assert c.delete(name, if_revision=second) == 1


def test_pages_have_one_revision(c, name):
    prefix = name + "a\udcff"
    keys = [f"{prefix}{i}" for i in range(5)]
    for key in *keys, name + "b":
        c.put(key, "")
    assert set(keys) < {entry.key for entry in c.list("")}
    entries = iter(c.list(prefix, page_size=2))
    first = next(entries)
    assert c.delete(prefix, prefix=True) == 5
    assert [entry.key for entry in (first, *entries)] == keys


def test_pages_shrink_to_the_limit_of_responses(start, connect):
    c = connect(start(flags=["--max-response-bytes=200000"]).urls)
    for i in range(3):
        c.put(f"big/{i}", bytes(90_000))
    assert [len(entry.value) for entry in c.list("big/")] == [90_000] * 3


def test_ttl(c, name):
    with c.watch(name) as events:
        c.put(name, "brief", ttl=1)
        assert events.poll(LIMIT).text == "brief"
        assert events.poll(LIMIT).expired


def test_refusals(c, shared, name):
    old = c.put(name, "old")
    shared.cli("compaction", c.put(name, "new"))
    with pytest.raises(coordd.Compacted) as raised:
        c.get(name, revision=old)
    assert raised.value.reason == "compacted"
    with pytest.raises(coordd.FutureRevision):
        c.get(name, revision=1 << 60)
    shared.cli("quota", "set", name + "/", "--bytes=1KiB")
    with pytest.raises(coordd.NoSpace) as raised:
        c.put(name + "/large", bytes(2000))
    assert raised.value.reason == "prefix_quota"


def test_mistakes(c):
    for mistake in (
        lambda: c.get(""),
        lambda: c.put("k", 1),
        lambda: c.put("k", "v", ttl=0),
        lambda: c.put("k", "v", ttl=1.5),
        lambda: c.delete("", prefix=True),
        lambda: c.delete("k", prefix=True, if_revision=1),
        lambda: list(c.list("k", page_size=0)),
        lambda: c.watch("k", revision=-1),
        lambda: c.lock(""),
        lambda: c.lock("k", timeout=-1),
        lambda: c.semaphore("k", 0),
        lambda: c.election("k", "\0coordd-lock shared"),
    ):
        with pytest.raises((ValueError, TypeError)):
            mistake()


def test_write_with_a_lost_response_runs_once(connect, relay, shared, name):
    relay.down = lambda _: None
    c = connect([address(), relay.url, *shared.urls])
    revision = c.put(name, "once", if_revision=0)
    assert c.get(name).created == revision


def test_unknown_outcome(c, connect, relay, name):
    relay.down = lambda _: None
    with pytest.raises(coordd.UnknownOutcome):
        connect(relay.url, timeout=2).put(name, "applied")
    assert eventually(lambda: c.get(name)).version == 1


def test_refusal_does_not_settle_an_earlier_attempt(connect, relay, name):
    statuses = iter([504, 403])
    relay.down = lambda _: b"HTTP/1.1 %d Proxy\r\nContent-Length: 0\r\n\r\n" % next(statuses)
    with pytest.raises(coordd.UnknownOutcome, match="403"):
        connect(relay.url).put(name, "applied")


def test_write_that_was_never_sent(connect):
    nobody = address()
    with pytest.raises(coordd.Unavailable, match=re.escape(nobody)):
        connect(nobody, timeout=1).put("k", "v")


def test_page_of_a_proxy_is_no_missing_key(connect, relay):
    relay.down = lambda _: b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}"
    with pytest.raises(coordd.Unavailable):
        connect(relay.url, timeout=0.5).get("ready")


def test_two_clusters_are_reported(connect, start, shared, caplog):
    other = start()
    c = connect(other.urls + shared.urls)
    c.get("ready")
    other.close()
    c.get("ready")
    assert "another cluster" in caplog.text


def test_value_that_is_too_large(c, connect, relay, name, caplog, patient):
    with pytest.raises(coordd.Refused, match="too large"):
        c.put(name, bytes(1_600_000))
    caplog.set_level("DEBUG", "coordd")
    relay.up = lambda _: relay.heal()
    with pytest.raises(coordd.UnknownOutcome):
        connect(relay.url).put(name, bytes(1_600_000))
    assert "may be too large" in caplog.text
