"""A contender for the lock. The comment of the Go package describes its arguments and its output."""

import asyncio
import contextlib
import itertools
import os
import sys
import threading
import time
import uuid

import coordd
from coordd import _lines

KIND, PREFIX, REVISION, STAY = sys.argv[1:]
LOCK = PREFIX + "lock"
JOB = PREFIX + "job"
SERVICE = f"{PREFIX}service/{uuid.uuid4()}"
TTL = 10
PERIOD = 10
STEP = 0.1
INTERRUPTED = coordd.LockLost, coordd.Unavailable, coordd.UnknownOutcome, coordd.NoSpace


def report(*words):
    os.write(1, f"{' '.join(map(str, words))}\n".encode())


def work(held, word="work"):
    """Records one step of work for each item."""
    steps = 0
    while steps < 2 or (word == "work" and os.path.exists(STAY)):
        now = time.monotonic_ns()
        held.check()
        report(word, held.token, now)
        steps += 1
        yield


def put(held, count):
    value = f"{held.token} {uuid.uuid4()}"
    if count % 2:
        return held.put(PREFIX + "result", value)
    return held.transaction(put={PREFIX + "result": value, PREFIX + "copy": value})


def with_threads():
    c = coordd.Client()

    def watch():
        for event in c.watch(PREFIX, prefix=True, revision=int(REVISION)):
            report("event", event.revision, event.key)

    def observe():
        for leader in c.observe(LOCK):
            report("leader", leader.created if leader else 0)

    def serve():
        registration = c.register(SERVICE, "0", ttl=TTL)
        for count in itertools.count(1):
            with contextlib.suppress(*INTERRUPTED):
                registration.update(str(count))
            with contextlib.suppress(*INTERRUPTED):
                c.once_per(JOB, PERIOD, lambda _: time.sleep(STEP), ttl=TTL)
            time.sleep(PERIOD / 4)

    def persist(function):
        while True:
            with contextlib.suppress(*INTERRUPTED):
                function()

    def write(held):
        for count in itertools.takewhile(lambda _: not held.lost.is_set(), itertools.count()):
            with contextlib.suppress(*INTERRUPTED):
                put(held, count)
            time.sleep(STEP)

    def crash(args):
        threading.__excepthook__(args)
        os._exit(1)

    threading.excepthook = crash
    for function in watch, observe, serve:
        threading.Thread(target=persist, args=[function], daemon=True).start()
    for turn in itertools.count():
        with contextlib.suppress(coordd.LockLost), c.lock(LOCK, ttl=TTL) as held:
            threading.Thread(target=write, args=[held], daemon=True).start()
            for _ in work(held):
                time.sleep(STEP)
        reader = c.read_lock(LOCK, ttl=TTL)
        if turn % 2:
            threading.Timer(STEP, reader.cancel).start()
        with contextlib.suppress(coordd.LockLost, coordd.LockCancelled), reader as held:
            for _ in work(held, "read"):
                time.sleep(STEP)


async def with_asyncio():
    c = coordd.AsyncClient()
    # This contender waits like one of hundreds, with hints instead of a connection of its own.
    _lines.MAX_POLLS = 0

    async def watch():
        async for event in c.watch(PREFIX, prefix=True, revision=int(REVISION)):
            report("event", event.revision, event.key)

    async def observe():
        async for leader in c.observe(LOCK):
            report("leader", leader.created if leader else 0)

    async def serve():
        registration = await c.register(SERVICE, "0", ttl=TTL)
        for count in itertools.count(1):
            with contextlib.suppress(*INTERRUPTED):
                await registration.update(str(count))
            with contextlib.suppress(*INTERRUPTED):
                await c.once_per(JOB, PERIOD, lambda _: asyncio.sleep(STEP), ttl=TTL)
            await asyncio.sleep(PERIOD / 4)

    async def persist(function):
        while True:
            with contextlib.suppress(*INTERRUPTED):
                await function()

    async def write(held):
        for count in itertools.takewhile(lambda _: not held.lost.is_set(), itertools.count()):
            with contextlib.suppress(*INTERRUPTED):
                await put(held, count)
            await asyncio.sleep(STEP)

    async with asyncio.TaskGroup() as tasks:
        for function in watch, observe, serve:
            tasks.create_task(persist(function))
        for turn in itertools.count():
            with contextlib.suppress(coordd.LockLost):
                async with c.lock(LOCK, ttl=TTL) as held:
                    tasks.create_task(write(held))
                    for _ in work(held):
                        await asyncio.sleep(STEP)
            reader = c.read_lock(LOCK, ttl=TTL)
            if turn % 2:
                asyncio.get_running_loop().call_later(STEP, reader.cancel)
            with contextlib.suppress(coordd.LockLost, coordd.LockCancelled):
                async with reader as held:
                    for _ in work(held, "read"):
                        await asyncio.sleep(STEP)


if KIND == "threads":
    with_threads()
else:
    asyncio.run(with_asyncio())
