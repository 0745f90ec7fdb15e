"""Tests in which the program, its name server or its log is in the client's way."""

import asyncio
import contextlib
import logging
import os
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from members import HOST, LIMIT, eventually

import coordd
from coordd import _log, _tasks


class NameServer:
    """Answers for the name member.localhost while it is up. Its first address refuses connections."""

    def __init__(self):
        self.up = threading.Event()
        self.up.set()
        self.questions = 0
        self._real = socket.getaddrinfo

    def __call__(self, host, port, *args, **options):
        if host != "member.localhost":
            return self._real(host, port, *args, **options)
        self.questions += 1
        self.up.wait()
        return self._real(HOST, 1, *args, **options) + self._real(HOST, port, *args, **options)


@pytest.fixture
def names(monkeypatch):
    server = NameServer()
    monkeypatch.setattr(socket, "getaddrinfo", server)
    yield server
    server.up.set()


def named(url):
    return url.replace(HOST, "member.localhost")


def await_renewal(held):
    deadline = held.remaining + time.monotonic()
    eventually(lambda: held.remaining + time.monotonic() > deadline + 1)


def test_busy_executor_and_blocked_loop(shared, names, name):
    async def main():
        loop = asyncio.get_running_loop()
        loop.set_default_executor(ThreadPoolExecutor(1))
        done = threading.Event()
        loop.run_in_executor(None, done.wait)
        try:
            async with coordd.AsyncClient(named(shared.urls[0]), timeout=LIMIT) as c, c.lock(name) as held:
                assert all(await asyncio.gather(c.get("ready"), c.get("ready")))
                await_renewal(held)
        finally:
            done.set()

    asyncio.run(main())


def test_timeout_covers_a_look_up(connect, shared, names):
    names.up.clear()
    c = connect(named(shared.urls[0]), timeout=0.2)
    for _ in range(3):
        with pytest.raises(coordd.Unavailable, match="cannot look up member.localhost"):
            c.put("k", "v")
    assert eventually(lambda: names.questions) == 1


def test_last_addresses_outlast_the_name_server(connect, shared, names, name):
    c = connect(named(shared.urls[0]))
    c.get("ready")
    names.up.clear()
    with c.watch(name) as events:
        assert c.put(name, "") == events.poll(LIMIT).revision


@pytest.fixture
def stuck_log(caplog):
    """Blocks the log until the returned event is set. It counts the records in its attribute records."""
    free = threading.Event()
    free.records = 0

    def wait(_):
        free.wait()
        free.records += 1
        return False

    logger = logging.getLogger("coordd")
    logger.addFilter(wait)
    yield free
    free.set()
    logger.removeFilter(wait)


def test_blocked_log_stops_no_renewal(c, name, stuck_log):
    with c.lock(name + "/lock") as held, c.register(name, "", ttl=600):
        c.delete(name)
        eventually(lambda: c.get(name))
        await_renewal(held)


def test_records_for_a_blocked_log_are_bounded(stuck_log, background):
    def flood():
        _log.log.worker = _log.Worker("log")
        for _ in range(2 * _log.MAX_RECORDS):
            _log.log.warning("flood")
        _log.log.worker.close()
        return _log.log.written

    written = background(flood).result(LIMIT)
    stuck_log.set()
    assert written.wait(LIMIT)
    assert _log.MAX_RECORDS <= stuck_log.records <= _log.MAX_RECORDS + 1


def test_stalled_certificate_stops_no_renewal(start, connect, stack, tmp_path, background):
    cluster = start(secret=True)
    cluster.cli("credentials", "app", "--prefix", "app/", "--out", tmp_path / "app")
    c = connect(cluster.urls, credentials=tmp_path / "app")
    losses = []
    held = c.lock("app/lock", on_lost=losses.append).acquire()
    ca = tmp_path / "app/ca.pem"
    os.link(ca, tmp_path / "intact")
    os.mkfifo(tmp_path / "stalled")
    os.rename(tmp_path / "stalled", ca)
    # This returns when the client has opened the pipe. The client's read then stalls until the end of the test.
    stack.enter_context(background(lambda: open(ca, "wb")).result(LIMIT))
    stack.callback(os.rename, tmp_path / "intact", ca)
    await_renewal(held)
    c.delete(held.key)
    eventually(lambda: losses)


@pytest.mark.parametrize("whose", ["own", "other"])
def test_finalizer_blocks_no_engine(shared, name, whose):
    """The garbage collector can run a finalizer on any thread. This test lets the engine drop the last reference."""
    refused = []

    class Thing:
        def __del__(self):
            for call in lambda: used.put(name, ""), lambda: used.register(name, ""):
                try:
                    refused.append(not call())
                except RuntimeError as error:
                    refused.append("finalizer" in str(error))

    with coordd.Client(shared.urls, timeout=LIMIT) as c, coordd.Client(shared.urls, timeout=LIMIT) as other:
        used = c if whose == "own" else other
        c._core().engine.submit([Thing()].clear)
        assert eventually(lambda: refused[1:] and refused) == [True, True]
        assert not c.get(name)


def test_reads_and_writes_of_client_start_no_thread(shared, name):
    before = set(threading.enumerate())
    with coordd.Client(shared.urls, timeout=LIMIT) as c:
        c.put(name, "")
        assert list(c.list(name))
        assert set(threading.enumerate()) <= before


async def failed_group():
    async def job():
        await asyncio.sleep(0)
        raise ValueError

    with contextlib.suppress(ExceptionGroup):
        async with asyncio.TaskGroup() as group:
            group.create_task(job())


async def swallowed_cancellation():
    asyncio.current_task().cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await asyncio.Future()


async def nothing():
    pass


async def in_group():
    async with asyncio.TaskGroup() as group:
        group.create_task(asyncio.sleep(LIMIT))


async def with_cleanup():
    try:
        await asyncio.sleep(LIMIT)
    finally:
        await asyncio.sleep(0.01)


WAITS = {
    "sleep": lambda: asyncio.sleep(LIMIT),
    "task": lambda: asyncio.create_task(asyncio.sleep(LIMIT)),
    "gather": lambda: asyncio.gather(asyncio.sleep(LIMIT), with_cleanup()),
    "wait_for": lambda: asyncio.wait_for(asyncio.Future(), LIMIT),
    "shield": lambda: asyncio.shield(asyncio.sleep(LIMIT)),
    "group": in_group,
    "cleanup": with_cleanup,
}

histories = pytest.mark.parametrize("before", [nothing, failed_group, swallowed_cancellation])


def end_of(shared, block):
    """Runs a coroutine function in a task, with a client and a function that takes a lock away. Returns the task."""

    async def main():
        async with coordd.AsyncClient(shared.urls, timeout=LIMIT) as c:
            task = asyncio.create_task(block(c, lambda held: held._tenure.lease.lose("the test has taken it")))
            await asyncio.wait([task], timeout=LIMIT)
            return task

    return asyncio.run(main())


@histories
@pytest.mark.parametrize("wait", WAITS)
def test_loss_raises_lock_lost(shared, name, before, wait):
    async def block(c, lose):
        async with c.lock(name) as held:
            await before()
            lose(held)
            await WAITS[wait]()

    assert isinstance(end_of(shared, block).exception(), coordd.LockLost)


@histories
def test_loss_whose_callback_cancels_the_work(shared, name, before):
    async def block(c, lose):
        work = asyncio.create_task(asyncio.sleep(LIMIT))
        async with c.lock(name, on_lost=lambda _: work.cancel()) as held:
            await before()
            lose(held)
            await work

    assert isinstance(end_of(shared, block).exception(), coordd.LockLost)


@histories
@pytest.mark.parametrize("order", [1, -1])
def test_loss_of_nested_locks(shared, name, before, order):
    async def block(c, lose):
        async with c.lock(name + "a") as outer, c.lock(name + "b") as inner:
            await before()
            for held in [outer, inner][::order]:
                lose(held)
            await with_cleanup()

    assert isinstance(end_of(shared, block).exception(), coordd.LockLost)


@histories
@pytest.mark.parametrize("moment", ["before", "with", "after"])
def test_cancellation_from_outside_wins(shared, name, before, moment):
    async def block(c, lose):
        task = asyncio.current_task()
        async with c.lock(name, on_lost=lambda _: moment == "with" and task.cancel()) as held:
            await before()
            first, second = (lambda: task.cancel()), (lambda: lose(held))
            if moment != "before":
                first, second = second, first
            try:
                first()
                await asyncio.sleep(LIMIT)
            finally:
                if moment != "with":
                    second()
                    await asyncio.sleep(LIMIT)

    assert end_of(shared, block).cancelled()


@pytest.mark.parametrize("company", [None, ValueError(), coordd.LockLost("another lock")])
def test_group_with_only_the_loss_is_unwrapped(shared, name, company):
    async def block(c, lose):
        async def job(held):
            # The tasks fail before the lock can cancel the block.
            held._tenure.lease._ends["why"] = "the test has taken it"
            held.check()

        async def other():
            if company:
                raise company

        async with c.lock(name) as held, asyncio.TaskGroup() as group:
            for work in other(), job(held), job(held):
                group.create_task(work)

    assert type(end_of(shared, block).exception()) is (ExceptionGroup if company else coordd.LockLost)


def test_nested_group_with_only_the_loss_is_unwrapped(c, name):
    with pytest.raises(coordd.LockLost), c.lock(name) as held:
        c.delete(held.key)
        with pytest.raises(coordd.LockLost) as raised:
            held.put(name, "")
        raise ExceptionGroup("outer", [ExceptionGroup("inner", [raised.value])])


def test_fenced_write_from_a_thread(shared, name):
    def work(held, loop):
        return asyncio.run_coroutine_threadsafe(held.put(name, ""), loop).result()

    async def block(c, _):
        async with c.lock(name) as held:
            assert await asyncio.to_thread(work, held, asyncio.get_running_loop()) == (await c.get(name)).revision

    end_of(shared, block).result()


def await_tick(core):
    ticked = threading.Event()
    core.engine.submit(lambda: (core._tick(), ticked.set()))
    assert ticked.wait(LIMIT)


def test_client_is_open_until_its_close(shared, name):
    class Threads(coordd.Client):
        def close(self):
            await_tick(self._core())
            self.put(name + "threads", "stopped")
            super().close()

    class Tasks(coordd.AsyncClient):
        async def close(self):
            await_tick(self._core())
            await self.put(name + "tasks", "stopped")
            await super().close()

    async def main():
        async with Tasks(shared.urls, timeout=LIMIT):
            pass

    asyncio.run(main())
    with Threads(shared.urls, timeout=LIMIT) as c:
        assert c.get(name + "tasks")
    assert shared.cli("get", name + "threads")


@pytest.mark.parametrize("kind", ["lock", "register", "watch", "follow"])
def test_guard_lasts_until_the_end_of_aexit(shared, name, kind, monkeypatch):
    finish = _tasks.finish
    alive = []

    async def block(c, _):
        def spy(*args):
            alive.append(guard() is not None)
            return finish(*args)

        before = set(c._core().guards)
        async with getattr(c, kind)(*[name, ""][: 2 if kind == "register" else 1]):
            (guard,) = (guard for resource, guard in c._core().guards.items() if resource not in before)
            monkeypatch.setattr(_tasks, "finish", spy)
        monkeypatch.setattr(_tasks, "finish", finish)
        assert alive == [True]
        assert guard() is None

    end_of(shared, block).result()
