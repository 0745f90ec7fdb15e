"""Fixtures. A test that takes connect or c runs twice: with Client, and with AsyncClient."""

import asyncio
import contextlib
import inspect
import os
import subprocess
import sys
import threading
import uuid
from concurrent.futures import Future

import pytest
from members import LIMIT, ROOT, Cluster, Relay, clear_variables

import coordd
from coordd import _calls

clear_variables()


class Blocking:
    """Gives an object of AsyncClient the interface of its counterpart, by calling it in another thread's loop."""

    def __init__(self, target, loop):
        self._target = target
        self._loop = loop

    def __getattr__(self, name):
        attribute = getattr(self._target, name)
        if not callable(attribute):
            return attribute

        async def call(args, kwargs):
            result = attribute(*args, **kwargs)
            if inspect.isasyncgen(result):
                return Blocking(result, self._loop)
            if inspect.isawaitable(result):
                result = await result
            return Blocking(result, self._loop) if type(result).__name__.startswith("Async") else result

        return lambda *args, **kwargs: asyncio.run_coroutine_threadsafe(call(args, kwargs), self._loop).result()

    def once_per(self, name, period, work, **options):
        async def run(held):
            work(held)

        return self.__getattr__("once_per")(name, period, run, **options)

    def __enter__(self):
        return self.__aenter__()

    def __exit__(self, *args):
        return self.__aexit__(*args)

    def __iter__(self):
        with contextlib.suppress(StopAsyncIteration):
            while True:
                yield self.__anext__()


@pytest.fixture(scope="session")
def shared(tmp_path_factory):
    """A member for the tests that do not harm it."""
    with contextlib.closing(Cluster(tmp_path_factory.mktemp("shared"))) as cluster:
        yield cluster


@pytest.fixture(autouse=True)
def long_leases(monkeypatch):
    """Raises the default TTL, so that no lock is lost on a busy machine, and no expiry hides a missing release."""
    for call in coordd.Client.lock, coordd.Client.semaphore, coordd.Client.election:
        monkeypatch.setitem(call.__kwdefaults__, "ttl", 10 * LIMIT)


@pytest.fixture
def patient(monkeypatch):
    """Raises the timeout of an attempt, so that a busy machine causes no further attempts and connections."""
    monkeypatch.setattr(_calls.Caller.retry, "__defaults__", (None, LIMIT, False))


@pytest.fixture
def stack():
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def start(stack, tmp_path_factory):
    """Starts a cluster for this test."""
    return lambda **options: stack.enter_context(contextlib.closing(Cluster(tmp_path_factory.mktemp("own"), **options)))


@pytest.fixture
def relay(stack, shared):
    return stack.enter_context(contextlib.closing(Relay(shared.urls[0])))


@pytest.fixture
def name():
    return uuid.uuid4().hex


@pytest.fixture(params=["threads", "asyncio"])
def connect(request, stack):
    """Creates a client, which must leave no task and no unhandled exception behind."""
    if request.param == "threads":
        return lambda *args, timeout=LIMIT, **more: stack.enter_context(coordd.Client(*args, timeout=timeout, **more))
    loop = asyncio.new_event_loop()
    unhandled = []
    loop.set_exception_handler(lambda _, context: unhandled.append(context))
    thread = threading.Thread(target=loop.run_forever, daemon=True)
    thread.start()

    @stack.callback
    def stop():
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        assert not asyncio.all_tasks(loop)
        assert not unhandled
        loop.close()

    def connect(*args, timeout=LIMIT, **more):
        return stack.enter_context(Blocking(coordd.AsyncClient(*args, timeout=timeout, **more), loop))

    return connect


@pytest.fixture
def c(connect, shared):
    return connect(shared.urls)


@pytest.fixture
def background():
    """Calls a function in a thread, and returns its future."""

    def submit(function):
        future = Future()

        def run():
            try:
                future.set_result(function())
            except Exception as error:
                future.set_exception(error)

        threading.Thread(target=run, daemon=True).start()
        return future

    return submit


@pytest.fixture
def python(stack, shared):
    """Starts a program that uses the shared member."""

    def run(code, *args):
        env = os.environ | {"PYTHONPATH": str(ROOT / "sdk/python/src"), "COORDD_ENDPOINTS": shared.urls[0]}
        command = [sys.executable, "-uc", code, *args]
        process = subprocess.Popen(command, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        stack.enter_context(process)
        stack.callback(process.kill)
        return process

    return run
