"""What calls and views cost, in counts that do not depend on the machine, and what shared parts must not change."""

import copy
import json
import pickle
import queue
import random
import threading
import tracemalloc
from collections.abc import Callable
from typing import Any

import pytest
from members import LIMIT, Cluster, Relay, eventually

import coordd
from coordd import _follow, _shared, _snapshots, _websocket

# The fixtures return a Client, or an AsyncClient with the same interface.
Connect = Callable[..., coordd.Client]


def spy(monkeypatch: pytest.MonkeyPatch, owner: type, method: str) -> list[tuple[Any, ...]]:
    """Returns a list that gets the arguments of each call of a method."""
    calls: list[tuple[Any, ...]] = []
    original = getattr(owner, method)

    def record(*args: Any) -> Any:
        calls.append(args)
        return original(*args)

    monkeypatch.setattr(owner, method, record)
    return calls


def test_values_bypass_the_json_encoder(c: coordd.Client, name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    texts: list[str] = []
    dumps = json.dumps

    def record(*args: Any, **options: Any) -> str:
        texts.append(dumps(*args, **options))
        return texts[-1]

    monkeypatch.setattr(json, "dumps", record)
    values = {name + "a": random.Random(1).randbytes(1 << 20), name + "b": b"", name + "c": b'"\n'}
    c.transaction(put=values)
    assert {entry.key: entry.value for entry in c.list(name)} == values
    assert max(map(len, texts)) < 2000


def test_change_copies_no_keys(c: coordd.Client, name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    c.transaction(put={f"{name}{i}": "" for i in range(100)})
    snapshots: queue.Queue[coordd.Snapshot] = queue.Queue()
    c.follow(name, on_change=snapshots.put)
    kept = [snapshots.get(timeout=LIMIT)]
    copies = spy(monkeypatch, _follow.Follower, "snapshot")
    replays = spy(monkeypatch, _snapshots.History, "replay")
    for i in range(1, 121):
        c.put(name + "0", str(i))
        kept.append(snapshots.get(timeout=LIMIT))
    assert [snapshot[name + "0"].text for snapshot in kept] == ["", *map(str, range(1, 121))]
    assert {len(snapshot) for snapshot in kept} == {100}
    assert (len(copies), len(replays)) == (1, 0)


def test_snapshots_equal_dicts() -> None:
    rng = random.Random(1)
    keys = "abcdefgh"
    model: dict[str, coordd.Entry] = {}
    history = _snapshots.History({})
    pairs = []
    for revision in range(200):
        key = rng.choice(keys)
        entry = rng.choice([None, coordd.Entry(key, b"", revision, 1, 1, 0)])
        history.record({key: entry})
        model = model | {key: entry} if entry else {k: e for k, e in model.items() if k != key}
        pairs.append((coordd.Snapshot(history, len(model)), model))
    for snapshot, model in pairs:
        assert [snapshot.get(key) for key in keys] == [model.get(key) for key in keys]
        assert list(snapshot.items()) == list(model.items())
        assert snapshot == snapshot | {} == {} | snapshot == pickle.loads(pickle.dumps(snapshot)) == model
        duplicate = copy.copy(snapshot)
        snapshot.clear()
        assert (len(snapshot), duplicate) == (0, model)


def test_view_keeps_no_old_large_values(c: coordd.Client, name: str) -> None:
    c.transaction(put={f"{name}{i}": "" for i in range(100)})
    view = c.follow(name, on_change=len)
    tracemalloc.start()
    try:
        for _ in range(40):
            assert view.wait(c.put(name, bytes(100_000)), LIMIT)
        values = [trace for trace in tracemalloc.take_snapshot().traces if trace.size == bytes(100_000).__sizeof__()]
    finally:
        tracemalloc.stop()
    assert 1 <= len(values) < 10


def test_idle_views_share_a_stream_and_do_not_wake(
    c: coordd.Client, name: str, patient: None, monkeypatch: pytest.MonkeyPatch
) -> None:
    streams = spy(monkeypatch, _websocket.Codec, "__init__")
    views = [c.follow(f"{name}/{i}/") for i in range(20)]
    steps = spy(monkeypatch, _follow.Follower, "_apply")
    revision = c.put(name, "")
    assert all(view.wait(revision, LIMIT) for view in views)
    assert (len(streams), len(steps)) == (1, 0)


def test_busy_view_leaves_the_others_confirmed(c: coordd.Client, name: str) -> None:
    idle = c.follow(name + "idle")
    c.follow(name + "busy")
    revision = c.put(name + "busy", "")
    eventually(lambda: c.put(name + "busy", "") and idle.revision >= revision)


def test_last_view_closes_the_stream(connect: Connect, relay: Relay, name: str, patient: None) -> None:
    c = connect(relay.url)
    first, last = c.follow(name), c.follow(name)
    first.close()
    assert last.wait(c.put(name, ""), LIMIT)
    before = relay.open
    last.close()
    eventually(lambda: relay.open < before)
    assert c.follow(name).text(name) == ""


def test_slow_callback_delays_only_its_view(shared: Cluster, name: str) -> None:
    release = threading.Event()
    with coordd.Client(shared.urls, timeout=LIMIT) as c:
        slow = c.follow(name, on_change=lambda _: release.wait(LIMIT))
        start = slow.revision
        other = c.follow(name)
        for i in range(10):
            c.put(f"{name}/{i}", bytes(_shared.MAX_BACKLOG // 2))
        assert other.wait(c.put("other", ""), LIMIT)
        assert slow.revision == start
        watcher = slow._feed.latest._watcher
        lane = watcher._stream
        assert lane.overflowed
        release.set()
        assert slow.wait(other.revision, LIMIT)
        assert slow.snapshot() == other.snapshot()
        eventually(lambda: isinstance(stream := watcher._stream, _shared.Lane) and stream is not lane)
        assert slow.wait(c.put(name, "back"), LIMIT)
        assert slow.text(name) == "back"
