"""A program can leave at any moment: each test interrupts a lock's life at one point after another.

The leases are long, so only a release can empty the queue. COORDD_TEST_SEED repeats the random choices of a run.
"""

import asyncio
import contextlib
import gc
import itertools
import os
import random
import signal
import sys
import threading

import pytest
from members import LIMIT, eventually

import coordd

SEED = int(os.environ.get("COORDD_TEST_SEED") or random.randrange(1 << 32))
PACKAGE = os.path.dirname(coordd.__file__)

# An exception can drop a coroutine or a lock before its first use.
pytestmark = pytest.mark.filterwarnings("ignore:.* was never (awaited|acquired)")


@pytest.fixture(autouse=True)
def collect():
    """Keeps those warnings out of the tests of other files."""
    yield
    gc.collect()


class Interruption(TimeoutError):
    """What a handler of SIGALRM raises. It is an OSError, like the errors of the network."""


@pytest.fixture
def rng():
    print(f"COORDD_TEST_SEED={SEED}")
    return random.Random(SEED)


@pytest.fixture
def other(shared):
    with coordd.Client(shared.urls, timeout=LIMIT) as c:
        yield c


class Tracer:
    """Raises an exception at one of this thread's calls, lines and returns in the package.

    A profile function raises a second exception some calls later, because Python removes a function that has raised.
    """

    def __init__(self, point, second=None, where=lambda: True):
        self.raised = False
        self._left = point
        self._second = second
        self._where = where

    def __enter__(self):
        sys.settrace(self._trace)
        return self

    def __exit__(self, *_):
        sys.settrace(None)
        sys.setprofile(None)

    def _trace(self, frame, event, arg):
        # A signal handler does not get the return value, so its traceback does not keep that value alive.
        del arg
        if not frame.f_code.co_filename.startswith(PACKAGE):
            return None
        # No signal's exception can arrive where a coroutine suspends.
        suspends = event == "return" and frame.f_code.co_flags & 0xA0
        if event != "exception" and not suspends and self._where():
            self._left -= 1
            if self._left < 0:
                self.raised = True
                if self._second is not None:
                    sys.setprofile(self._profile)
                raise Interruption
        return self._trace

    def _profile(self, frame, event, arg):
        if event in ("call", "c_return") and frame.f_code.co_filename.startswith(PACKAGE):
            self._second -= 1
            if self._second < 0:
                raise Interruption


def gone(other, name):
    eventually(lambda: not list(other.list(name + "/")))


@pytest.mark.parametrize("kind", ["lock", "twice", "fresh client"])
def test_exception_at_each_point_of_a_thread(shared, other, name, background, rng, stack, kind):
    c = stack.enter_context(coordd.Client(shared.urls, timeout=LIMIT))
    lock = c.lock(name)

    def live(point):
        own = stack.enter_context(coordd.Client(shared.urls, timeout=LIMIT)) if kind == "fresh client" else None
        tracer = Tracer(point, rng.randrange(12) if kind == "twice" else None)
        chosen = own.lock(name) if own else lock
        try:
            with tracer, chosen as held:
                held.check()
        except Interruption:
            gone(other, name)
        else:
            assert not tracer.raised, f"the exception at point {point} was swallowed"
        with chosen as held:
            held.put(name + ".result", "")
        if own:
            own.close()
        return tracer.raised

    step = 5 if kind == "fresh client" else 1
    points = itertools.takewhile(live, itertools.count(rng.randrange(step), step))
    assert background(lambda: max(points)).result(2 * LIMIT) > 100


def test_exception_at_each_point_of_a_write(shared, name, background):
    def write(point):
        tracer = Tracer(point)
        with contextlib.suppress(Interruption):
            with tracer:
                held.put(name + ".result", "interrupted")
            assert not tracer.raised, f"the exception at point {point} was swallowed"
        assert c.get(held.key).created == held.token
        return tracer.raised

    with coordd.Client(shared.urls, timeout=LIMIT) as c, c.lock(name) as held:
        assert background(lambda: max(itertools.takewhile(write, itertools.count()))).result(2 * LIMIT) > 100


def test_exception_at_each_point_of_a_task(shared, other, name):
    async def live(lock, tracer):
        with tracer:
            async with lock as held:
                held.check()

    async def main():
        async with coordd.AsyncClient(shared.urls, timeout=LIMIT) as c:
            lock = c.lock(name)
            for point in itertools.count():
                # asyncio itself does not survive an exception in a callback of its loop.
                tracer = Tracer(point, where=asyncio.current_task)
                try:
                    await asyncio.wait_for(live(lock, tracer), LIMIT)
                except Interruption:
                    await asyncio.to_thread(gone, other, name)
                else:
                    assert not tracer.raised, f"the exception at point {point} was swallowed"
                    return point

    assert asyncio.run(main()) > 100


def test_interrupted_end_of_a_registration(shared, other, name):
    with coordd.Client(shared.urls, timeout=LIMIT) as c:
        with pytest.raises(Interruption), c.register(name + "/me", "", ttl=600):
            Tracer(0).__enter__()
        gone(other, name)


class Tripwire:
    """Calls a function when a number of chunks have passed a relay. A rival holds the lock until somebody waits."""

    def __init__(self, relay, rival, count, trip):
        self.tripped = threading.Event()
        self._left = itertools.count(count, -1)
        self._trip = trip
        self._rival = [rival]
        rival.acquire()
        relay.up = relay.down = self._pass

    def release(self):
        with contextlib.suppress(IndexError):
            self._rival.pop().release()

    def _pass(self, data):
        if next(self._left) == 0:
            self._trip()
            self.tripped.set()
        if b"/campaign" in data:
            self.release()
        return data


@pytest.mark.parametrize("how", ["signal", "cancel", "close"])
def test_thread_leaves_at_each_message(relay, other, name, stack, background, how):
    armed = []

    def interrupt(*_):
        if armed:
            raise Interruption

    stack.callback(signal.signal, signal.SIGUSR1, signal.signal(signal.SIGUSR1, interrupt))
    for count in itertools.count():
        with coordd.Client(relay.url, timeout=LIMIT) as c:
            lock = c.lock(name)
            trip = {
                "signal": lambda: signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1),
                "cancel": lock.cancel,
                "close": lambda c=c: background(c.close),
            }[how]
            wire = Tripwire(relay, other.lock(name), count, trip)
            ends = coordd.LockCancelled, coordd.Closed, coordd.LockLost, coordd.UnknownOutcome
            with contextlib.suppress(Interruption):
                armed.append(True)
                with contextlib.suppress(*ends), lock as held:
                    held.put(name + ".result", "")
                armed.clear()
            armed.clear()
            relay.heal()
            wire.release()
            gone(other, name)
        if not wire.tripped.is_set() and count > 10:
            break


@pytest.mark.parametrize("how", ["task", "cancel", "close"])
def test_task_leaves_at_each_message(relay, other, name, rng, how):
    async def live(lock):
        async with lock as held:
            await held.put(name + ".result", "")

    async def interrupt(c, lock, task):
        if how == "cancel":
            lock.cancel()
        elif how == "close":
            await c.close()
        else:
            # Further cancellations hit the cleanup.
            for _ in range(rng.randint(1, 3)):
                task.cancel()
                await asyncio.sleep(rng.choice([0, 0.001]))

    async def main(count):
        loop = asyncio.get_running_loop()
        async with coordd.AsyncClient(relay.url, timeout=LIMIT) as c:
            lock = c.lock(name)
            task = asyncio.create_task(live(lock))

            def trip():
                loop.call_soon_threadsafe(lambda: interruptions.append(loop.create_task(interrupt(c, lock, task))))

            interruptions = []
            wire = Tripwire(relay, other.lock(name), count, trip)
            await asyncio.wait([task], timeout=LIMIT)
            assert task.cancelled() or isinstance(task.exception(), coordd.Error | None)
            relay.heal()
            wire.release()
            await asyncio.to_thread(gone, other, name)
            await asyncio.gather(*interruptions)
            return wire.tripped.is_set()

    for count in itertools.count():
        if not asyncio.run(main(count)) and count > 10:
            break


def test_close_takes_waiters_out_of_their_queue(connect, shared, other, name, background):
    c = connect(shared.urls)
    with other.election(name, "leader"):
        waiters = [background(c.election(name, "standby").acquire) for _ in range(3)]
        eventually(lambda: len(list(other.list(name + "/"))) == 4)
        c.close()
        assert len(list(other.list(name + "/"))) == 1
        for waiter in waiters:
            assert isinstance(waiter.exception(LIMIT), coordd.Closed)


def test_end_of_the_event_loop_ends_the_client(shared, other, name):
    c = coordd.AsyncClient(shared.urls, timeout=LIMIT)

    async def main():
        await c.register(name + "/me", "", ttl=600)
        return await c.lock(name + ".lock").acquire()

    held = asyncio.run(main())
    gone(other, name)
    assert held.remaining == 0


FINALIZERS = """
import sys, coordd
name = sys.argv[1]
c = coordd.Client(timeout=90)

def rows():
    with c.lock(name, ttl=600):
        yield

class Service:
    def __del__(self):
        c.close()

unfinished = rows()
next(unfinished)
service = Service()
c.register(name + "/me", "", ttl=600)
"""


def test_finalizers_release_at_the_exit(python, other, name):
    assert python(FINALIZERS, name).wait(2 * LIMIT) == 0
    assert not list(other.list(name))


VIEW = """
import asyncio, os, queue, sys, coordd
name, kind = sys.argv[1:]
changes = queue.Queue()

def fork(view):
    if child := os.fork():
        return child
    sys.stdin.readline()
    assert view.text(name) == "while the child was idle"
    print("ready")

if kind == "threads":
    with coordd.Client() as c, c.follow(name, on_change=changes.put) as view:
        print("open")
        if child := fork(view):
            assert os.waitpid(child, 0)[1] == 0
            assert view.wait(c.put(name, "parent"), 90)
        else:
            while changes.get().get(name, None) is None or view.text(name) != "later":
                pass
    sys.exit()

async def follow(view):
    assert await view.wait(await c.put(name, "child"), 90)
    while not any(name in snapshot and snapshot[name].text == "child" for snapshot in list(changes.queue)):
        await asyncio.sleep(0.01)
    await c.close()

async def main():
    async with c, c.follow(name, on_change=changes.put) as view:
        print("open")
        if child := fork(view):
            assert (await asyncio.to_thread(os.waitpid, child, 0))[1] == 0
            assert await view.wait(await c.put(name, "parent"), 90)
        else:
            asyncio.run(follow(view))
            os._exit(0)

c = coordd.AsyncClient()
asyncio.run(main())
"""


@pytest.mark.parametrize("kind", ["threads", "asyncio"])
def test_view_works_after_a_fork(python, other, name, kind):
    process = python(VIEW, name, kind)
    assert process.stdout.readline() == "open\n"
    other.put(name, "while the child was idle")
    print(file=process.stdin, flush=True)
    assert process.stdout.readline() == "ready\n"
    other.put(name, "later")
    assert process.wait(LIMIT) == 0


CHILD = """
import gc, os, sys, coordd
name = sys.argv[1]
coordd._calls.Caller.retry.__defaults__ = None, 90, False
c = coordd.Client(sys.argv[2], timeout=90)
events = c.watch(name)
c.put(name, "before")
if not os.fork():
    events.close()
    c.close()
    del c, events
    gc.collect()
    sys.exit()
assert os.wait()[1] == 0
c.put(name, "after")
assert [events.poll(90).text, events.poll(90).text] == ["before", "after"]
"""


def test_child_leaves_the_connections_of_its_parent_alone(python, relay, name):
    assert python(CHILD, name, relay.url).wait(LIMIT) == 0
    assert relay.connections == 2
