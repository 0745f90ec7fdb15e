"""Tests under gevent, whose greenlets survive a fork. So does the client's thread, which is one of them."""

import importlib.util
import threading

import pytest
from members import LIMIT

pytestmark = pytest.mark.skipif(not importlib.util.find_spec("gevent"), reason="gevent is not installed")

PRELUDE = """
from gevent import monkey
monkey.patch_all()
import os, sys, traceback, gevent, gevent.event, coordd
name = sys.argv[1]
coordd._calls.Caller.retry.__defaults__ = None, 90, False
c = coordd.Client(timeout=90)
keys = [f"{name}/{i:02}" for i in range(20)]

def in_child(function):
    # No greenlet of the parent runs until the child has ended, so the child could take all that arrives.
    reader, writer = os.pipe()
    if not os.fork():
        try:
            with gevent.Timeout(60):
                function()
            os.write(writer, b"done")
        except BaseException:
            traceback.print_exc()
        os._exit(0)
    os.close(writer)
    assert os.read(reader, 4) == b"done"

def write_keys():
    return [c.put(key, "") for key in keys][-1]

def begin(function):
    # The greenlet runs until its first wait. Its value is the function's result or the class of its error.
    def outcome():
        try:
            return function()
        except coordd.Error as error:
            return type(error)
    greenlet = gevent.spawn(outcome)
    gevent.sleep(0)
    return greenlet
"""

VIEW = """
view = c.follow(name + "/")

def child():
    assert view.wait(write_keys())
    assert sorted(view) == keys

in_child(child)
assert view.wait(c.put(name + "/last", ""))
assert sorted(view) == [*keys, name + "/last"], sorted(view)
"""

WATCH = """
events = c.watch(name + "/", prefix=True)
reader = begin(lambda: [next(events).key for _ in keys])

def child():
    write_keys()
    assert reader.get() is coordd.Closed

in_child(child)
assert reader.get() == keys
"""

LOCKS = """
losses = []
lock = c.lock(name, ttl=600, on_lost=losses.append)
held = lock.acquire()
registration = c.register(name + ".me", "", ttl=600)
lost = held.lost
worker = begin(lost.wait)
with c.watch(name + "/", prefix=True) as queue:
    waiter = begin(c.lock(name, ttl=600).acquire)
    place = next(queue).key

def child():
    assert lost.is_set()
    assert worker.get() is True
    assert waiter.get() is coordd.Closed
    lock.release()
    registration.close()
    with c, c.lock(name + ".child", ttl=600):
        assert not losses

in_child(child)
assert not worker.ready()
held.put(name + ".result", "")
assert c.get(name + ".me")
lock.release()
assert waiter.get().key == place
"""

# The start of a thread lets other greenlets run, and fork, in the middle of a call that has not taken a connection yet.
POOL = """
c.get(name)
pool = c._core().caller.pool
forked = gevent.event.Event()

async def context(endpoint):
    forked.wait()

pool._context = context
writer = begin(lambda: c.put(name, ""))

def child():
    forked.set()
    assert writer.get() is coordd.Closed

in_child(child)
with coordd.Client(timeout=90) as other:
    assert not other.get(name)
forked.set()
assert writer.get() == c.get(name).revision
"""

# Both callbacks are due at the fork. Thread.start would let on_lost run first, so its greenlet is only created.
CALLBACKS = """
calls = []
threads = coordd._threads.Threads()
on_change = threads.callbacks()
on_change.call(calls.append, "first").wait()
coordd._threads.start_thread = lambda name, function, daemon: gevent.spawn(function)
changed = on_change.call(calls.append, "changed")
threads.notify(calls.append, "lost")

def child():
    gevent.idle()
    assert calls == ["first"], calls

in_child(child)
changed.wait()
gevent.idle()
assert sorted(calls) == ["changed", "first", "lost"], calls
"""

SCENES = {"view": VIEW, "watch": WATCH, "locks": LOCKS, "pool": POOL, "callbacks": CALLBACKS}


@pytest.mark.parametrize("scene", SCENES)
def test_child_takes_nothing_from_its_parent(python, name, scene):
    assert python(PRELUDE + SCENES[scene], name).wait(LIMIT) == 0


CALLS = """
view = c.follow(name)
slow = coordd.Client(sys.argv[2], timeout=90)
slow.get(name)
waiter = begin(lambda: view.wait(1 << 60))
writer = begin(lambda: slow.put(name, ""))

def child():
    print("forked")
    assert [writer.get(), waiter.get()] == [coordd.Closed, coordd.Closed]

in_child(child)
assert writer.get() == c.get(name).revision
assert not waiter.ready()
"""


def test_waiting_calls_continue_only_in_the_parent(python, relay, name):
    forked = threading.Event()

    def hold_back(data):
        if b"response_put" in data:
            forked.wait(LIMIT)
        return data

    relay.down = hold_back
    process = python(PRELUDE + CALLS, name, relay.url)
    assert process.stdout.readline() == "forked\n"
    forked.set()
    assert process.wait(LIMIT) == 0
    assert relay.connections == 1
