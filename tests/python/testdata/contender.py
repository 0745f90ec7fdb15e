"""A contender for the lock. The comment of the Go package describes its arguments and its output."""

import asyncio
import contextlib
import os
import sys
import threading
import time
import uuid

import coordd

KIND, PREFIX, REVISION, STAY = sys.argv[1:]
TTL = 10
STEP = 0.1
INTERRUPTED = coordd.LockLost, coordd.Unavailable, coordd.UnknownOutcome, coordd.NoSpace


def report(*words):
    os.write(1, f"{' '.join(map(str, words))}\n".encode())


def work(held):
    """Records one step of work for each item."""
    steps = 0
    while steps < 2 or os.path.exists(STAY):
        now = time.monotonic_ns()
        held.check()
        report("work", held.token, now)
        steps += 1
        yield


def put(held):
    return held.put(PREFIX + "result", f"{held.token} {uuid.uuid4()}")


def with_threads():
    c = coordd.Client()

    def watch():
        while True:
            with contextlib.suppress(coordd.Unavailable):
                for event in c.watch(PREFIX, prefix=True, revision=int(REVISION)):
                    report("event", event.revision, event.key)

    def write(held):
        while not held.lost.is_set():
            with contextlib.suppress(*INTERRUPTED):
                put(held)
            time.sleep(STEP)

    def crash(args):
        threading.__excepthook__(args)
        os._exit(1)

    threading.excepthook = crash
    threading.Thread(target=watch, daemon=True).start()
    while True:
        with contextlib.suppress(coordd.LockLost), c.lock(PREFIX + "lock", ttl=TTL) as held:
            threading.Thread(target=write, args=[held], daemon=True).start()
            for _ in work(held):
                time.sleep(STEP)


async def with_asyncio():
    c = coordd.AsyncClient()

    async def watch():
        while True:
            with contextlib.suppress(coordd.Unavailable):
                async for event in c.watch(PREFIX, prefix=True, revision=int(REVISION)):
                    report("event", event.revision, event.key)

    async def write(held):
        while not held.lost.is_set():
            with contextlib.suppress(*INTERRUPTED):
                await put(held)
            await asyncio.sleep(STEP)

    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(watch())
        while True:
            with contextlib.suppress(coordd.LockLost):
                async with c.lock(PREFIX + "lock", ttl=TTL) as held:
                    tasks.create_task(write(held))
                    for _ in work(held):
                        await asyncio.sleep(STEP)


if KIND == "threads":
    with_threads()
else:
    asyncio.run(with_asyncio())
