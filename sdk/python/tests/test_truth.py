"""Tests of what the client concludes from refusals, cancellations and sizes."""

import asyncio
import json
import re
import time

import pytest
from members import LIMIT, eventually

import coordd
from coordd import _http, _keys


def answer(status, message, code):
    body = json.dumps({"message": message, "code": code}).encode()
    return b"HTTP/1.1 %d No\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s" % (status, len(body), body)


def test_cancelled_calls_do_not_move_the_client(shared, relay, patient):
    async def main():
        async with coordd.AsyncClient([*shared.urls, relay.url], timeout=LIMIT) as c:
            for _ in range(20):
                call = asyncio.create_task(c.get("ready"))
                await asyncio.sleep(0)
                call.cancel()
                assert await c.get("ready")

    asyncio.run(main())
    assert relay.connections == 0


@pytest.mark.parametrize("size", [1_600_000, 3_000_000, 5_000_000, 40_000_000])
def test_large_request_is_refused(c, name, size, patient):
    with pytest.raises(coordd.LimitExceeded, match="too large"):
        c.put(name, bytes(size))


def test_member_without_a_leader_has_applied_nothing(start, connect, patient):
    cluster = start(size=2)
    cluster.members[1].kill()
    c = connect(cluster.urls[0], timeout=1)

    def refused():
        with pytest.raises(coordd.Unavailable) as raised:
            c.get("k")
        return "etcdserver: no leader" in str(raised.value)

    eventually(refused)
    with pytest.raises(coordd.Unavailable, match="no leader"):
        connect(cluster.urls[0], timeout=5).put("k", "v")


@pytest.mark.parametrize(
    "message, outcome",
    [
        ("coordd: this member is not ready: it starts", coordd.Unavailable),
        ("coordd: no member of the cluster can be reached", coordd.Unavailable),
        ("etcdserver: request timed out", coordd.UnknownOutcome),
    ],
)
def test_only_a_refusal_settles_a_write(connect, relay, name, message, outcome, patient):
    relay.down = lambda _: answer(503, message, 14)
    with pytest.raises(outcome, match=message):
        connect(relay.url, timeout=5).put(name, "")


def test_last_attempt_has_time_for_its_refusal(connect, relay, name, patient):
    """Without a minimum, the time of the last attempt would be shorter than the delay of its response."""
    relay.down = lambda _: time.sleep(0.5) or answer(503, "etcdserver: no leader", 14)
    with pytest.raises(coordd.Unavailable, match="no leader"):
        connect(relay.url, timeout=5.25).put(name, "")


def test_idle_connection_that_has_ended_is_not_used(start, connect, monkeypatch):
    cluster = start()
    c = connect(cluster.urls)
    c.put("k", "")
    cluster.close()
    monkeypatch.setitem(vars(c._settings), "timeout", 1)
    with pytest.raises(coordd.Unavailable):
        c.put("k", "")


def test_endpoint_with_a_path(connect, relay, name):
    relay.up = lambda data: data.replace(b" /store/v3/", b" /v3/") if b" /v3/" not in data else None
    c = connect(relay.url + "/store/")
    with c.watch(name) as events:
        assert c.put(name, "") == events.poll(LIMIT).revision


def test_ca_from_the_variable_of_openssl(start, connect, tmp_path, monkeypatch, patient):
    cluster = start(secret=True)
    cluster.cli("credentials", "app", "--prefix", "app/", "--out", tmp_path / "app")
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "app/ca.pem"))
    c = connect(cluster.urls, cert=tmp_path / "app/cert.pem", key=tmp_path / "app/key.pem")
    c.put("app/k", bytes(1_000_000))
    assert len(c.get("app/k").value) == 1_000_000
    with pytest.raises(coordd.Refused, match="too large"):
        c.put("app/k", bytes(20_000_000))
    assert c.once_per("app/job", 3600, lambda _: None)


def test_pages_fit_the_values(connect, relay, name, monkeypatch, patient):
    monkeypatch.setattr(_keys, "PAGE_BYTES", 50_000)
    monkeypatch.setattr(_keys, "MAX_PAGE_BYTES", 150_000)
    c = connect(relay.url)
    c.transaction(put={f"{name}a{i:02}": "" for i in range(20)})
    c.transaction(put={f"{name}b{i:02}": bytes(20_000) for i in range(30)})
    limits = []
    relay.up = lambda data: limits.extend(map(int, re.findall(rb'"limit": (\d+)', data))) or data
    assert len(list(c.list(name))) == 50
    assert limits[:2] == [16, 128]
    assert set(limits[-5:]) == {2}


def test_late_page_is_followed_by_a_shorter_one(connect, relay, name):
    relay.up = lambda data: b"" if b'"limit": 16' in data else data
    assert [entry.key for entry in connect(relay.url).list("ready")] == ["ready"]


def test_idle_connections_are_bounded(shared, relay, background, monkeypatch, patient):
    monkeypatch.setattr(_http, "MAX_IDLE", 2)
    with coordd.Client(relay.url, timeout=LIMIT) as c:
        relay.up = lambda data: eventually(lambda: relay.connections >= 5) and data
        assert all(call.result(LIMIT) for call in [background(lambda: c.get("ready")) for _ in range(5)])
        assert len(c._core().caller.pool._endpoints[relay.url].idle) == 2
