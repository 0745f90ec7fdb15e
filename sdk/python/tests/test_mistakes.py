"""Tests of what the client tells a user who has made a mistake."""

import datetime
import threading

import pytest
from members import LIMIT

import coordd


def test_peer_port(connect, shared, name):
    peer = shared.members[0].peer
    assert connect([peer, *shared.urls]).put(name, "")
    with pytest.raises(coordd.Refused, match=peer + ".*peer port"):
        connect(peer).get(name)


def test_member_without_tls(connect, shared):
    with pytest.raises(coordd.Refused, match="no TLS"):
        connect(shared.urls[0].replace("http:", "https:")).get("k")


def test_forgotten_with_or_await(shared):
    with pytest.warns(RuntimeWarning, match="never acquired"):
        coordd.Client(shared.urls).lock("k")
    with pytest.warns(RuntimeWarning, match="without await"):
        coordd.AsyncClient(shared.urls).register("k", "")


def test_nested_lock(shared, name, background, caplog):
    with coordd.Client(shared.urls, timeout=LIMIT) as c, c.lock(name):
        with pytest.raises(coordd.LockBusy, match="others"):
            background(c.lock(name, timeout=0).acquire).result(LIMIT)
        with pytest.raises(coordd.LockBusy, match="already holds"):
            c.lock(name, timeout=0.1).acquire()
    assert caplog.text.count("not reentrant") == 1


def test_name_forges_no_line_of_the_log(shared, name, caplog):
    name += "é\nERROR\x1b[0m"
    with coordd.Client(shared.urls, timeout=LIMIT) as c, c.lock(name), pytest.raises(coordd.LockBusy):
        c.lock(name, timeout=0.1).acquire()
    assert r"é\nERROR\x1b[0m, which is not reentrant" in caplog.text


def test_release_without_the_lock(c, name):
    lock = c.lock(name)
    with lock:
        lock.release()
    with pytest.raises(RuntimeError, match="does not hold"):
        lock.release()


def test_key_outside_a_view(c, name):
    with c.follow(name + "/") as view:
        with pytest.raises(ValueError, match="can never have"):
            view.text("relative", "default")
        with pytest.raises(KeyError):
            view.text(name + "/missing")


def test_error_names_the_argument(c):
    for argument, mistake in (
        ("on_lost", lambda: c.lock("k", on_lost=3)),
        ("on_lost", lambda: c.lock("k", on_lost=threading.Event().set)),
        ("on_change", lambda: c.follow("k", on_change=lambda: None)),
        ("ttl", lambda: c.put("k", "", ttl=datetime.timedelta(1))),
        ("timeout", lambda: c.lock("k", timeout="3")),
        ("if_revision", lambda: c.put("k", "", if_revision=c.get("ready"))),
        ("if_revision", lambda: c.put("k", "", if_revision=-1)),
        ("endpoints", lambda: coordd.Client([("localhost", 1)])),
    ):
        with pytest.raises((TypeError, ValueError), match=argument + " must"):
            mistake()
