import queue
import shutil

import pytest
from members import LIMIT, cli, eventually

import coordd


def test_events(c, name):
    with c.watch(name, prefix=True) as events:
        assert events.poll(0) is None
        first = c.put(name + "a", bytes(300_000))
        c.put(name + "b", "b")
        c.delete(name, prefix=True)
        got = [events.poll(LIMIT) for _ in range(4)]
    assert [(e.key[-1], len(e.value), e.deleted) for e in got] == [
        ("a", 300_000, False),
        ("b", 1, False),
        ("a", 0, True),
        ("b", 0, True),
    ]
    with c.watch(name, prefix=True, revision=first) as events:
        assert [events.poll(LIMIT) for _ in range(4)] == got


@pytest.mark.parametrize("whole", [False, True])
def test_close_ends_the_iteration(c, name, background, whole):
    events = c.watch(name)
    got = queue.Queue()
    reader = background(lambda: [got.put(event) for event in events])
    c.put(name, "")
    got.get(timeout=LIMIT)
    (c if whole else events).close()
    assert len(reader.result(LIMIT)) == 1


@pytest.mark.parametrize("fault", ["kill", "freeze"])
def test_failover(start, connect, fault):
    cluster = start(size=3)
    writer = connect(cluster.urls[1:])
    events = connect(cluster.urls).watch("k")
    view = connect(cluster.urls).follow("k")
    assert writer.put("k", "before") == events.poll(LIMIT).revision
    getattr(cluster.members[0], fault)()
    revisions = [writer.put("k", str(i)) for i in range(5)]
    assert [events.poll(LIMIT).revision for _ in revisions] == revisions
    assert view.wait(revisions[-1], LIMIT)
    assert view.text("k") == "4"


def test_member_without_a_quorum_confirms_nothing(start, connect):
    cluster = start(size=2)
    view = connect(cluster.urls[0]).follow("ready")
    cluster.members[1].kill()
    eventually(lambda: view.age > 3)
    assert view.text("ready") == "yes"


def test_break_inside_a_revision(c, connect, relay, shared, name):
    for key in "abc":
        c.put(name + key, "")
    events = connect([relay.url, *shared.urls]).watch(name, prefix=True)
    relay.down = lambda data: relay.cut() or data[:-30]
    c.delete(name, prefix=True)
    c.put(name + "d", "")
    assert [events.poll(LIMIT).key[-1] for _ in range(4)] == list("abcd")


def test_quiet_watch_stays_ahead_of_compaction(c, connect, relay, shared, name):
    events = connect([relay.url, *shared.urls]).watch(name)
    revision = max(c.put("other", "") for _ in range(3))
    eventually(lambda: events.poll(0.1) or events._watcher.position >= revision)
    shared.cli("compaction", revision)
    relay.cut()
    assert c.put(name, "") == events.poll(LIMIT).revision


def test_compaction(c, connect, relay, shared, name):
    c.put(name + "old", "")
    behind = connect(relay.url)
    events = behind.watch(name, prefix=True)
    snapshots = queue.Queue()
    behind.follow(name, on_change=snapshots.put)
    assert list(snapshots.get(timeout=LIMIT)) == [name + "old"]
    relay.cut()
    c.delete(name + "old")
    shared.cli("compaction", c.put(name + "new", ""))
    relay.heal()
    for _ in range(2):
        with pytest.raises(coordd.Compacted):
            events.poll(LIMIT)
    assert list(snapshots.get(timeout=LIMIT)) == [name + "new"]


def test_compaction_at_a_missed_deletion(c, connect, relay, shared, name):
    revision = c.put(name, "")
    view = connect(relay.url).follow(name)
    relay.cut()
    c.delete(name)
    shared.cli("compaction", revision + 1, "--physical")
    relay.heal()
    eventually(lambda: not view.snapshot())


@pytest.mark.parametrize("restore", [True, False], ids=["restored", "wiped"])
def test_replaced_cluster(start, connect, tmp_path, restore):
    cluster = start()
    (member,) = cluster.members
    c = connect(cluster.urls)
    c.put("k/saved", "")
    cluster.cli("snapshot", "save", tmp_path / "backup")
    for _ in range(10):
        c.put("k/later", "")
    held = c.lock("lock", ttl=600).acquire()
    c.register("k/me", "")
    events = c.watch("k/", prefix=True)
    view = c.follow("k/")
    member.kill()
    shutil.rmtree(member.folder)
    if restore:
        cli("snapshot", "restore", tmp_path / "backup", "--", *member.flags)
    member.start()
    with pytest.raises(coordd.Compacted):
        events.poll(LIMIT)
    eventually(held.lost.is_set)
    eventually(lambda: set(view.snapshot()) == ({"k/me", "k/saved"} if restore else {"k/me"}))


def test_view_survives_its_callback(c, name, caplog):
    with c.follow(name, on_change=lambda _: 1 / 0) as view:
        assert view.text(name, "default") == "default"
        assert view.wait(c.put(name, "set"), LIMIT)
        assert dict(view.items()) == {name: c.get(name)}
        assert not view.wait(1 << 60, 0.01)
    assert "ZeroDivisionError" in caplog.text
    with pytest.raises(coordd.Closed):
        view.get(name)


def test_proxy_without_websockets(connect, relay):
    relay.up = lambda data: data.replace(b"Upgrade: websocket\r\n", b"")
    with pytest.raises(coordd.Refused, match="accepts no WebSocket"):
        connect(relay.url).watch("k")


def test_registration(c, connect, shared, name):
    with c.register(name, "here"):
        shared.cli("lease", "revoke", f"{c.get(name).lease:x}")
        assert eventually(lambda: c.get(name)).text == "here"
        successor = connect(shared.urls)
        successor.register(name, "there")
    assert c.get(name).text == "there"
    successor.close()
    assert c.get(name) is None


def test_restore_does_not_undo_the_update_of_a_registration(start, connect, tmp_path):
    cluster = start()
    (member,) = cluster.members
    c = connect(cluster.urls)
    # A rebuild keeps a lease that is this long.
    registration = c.register("me", "ready", ttl=3600)
    cluster.cli("snapshot", "save", tmp_path / "backup")
    registration.update("draining")
    member.kill()
    cli("rebuild", "--yes", "--on", member.folder.name, "--use", tmp_path / "backup", "--", *member.flags)
    member.start()
    eventually(lambda: c.get("me").text == "draining")


def test_put_does_not_make_a_registration_permanent(c, name):
    with c.register(name, "here"):
        c.put(name, "without a lease")
        eventually(lambda: c.get(name).lease)
        assert c.get(name).text == "without a lease"
    assert c.get(name) is None
