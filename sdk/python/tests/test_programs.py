"""Tests with whole processes: the programs of the manual, and forks."""

import re
import signal

import pytest
from members import LIMIT, ROOT

import coordd

FIRST, WORKER, ASYNC = re.findall(r"```python\n(.*?)```", (ROOT / "docs/python.md").read_text(), re.DOTALL)

# The child leaves all blocks of its parent, and then keeps a lock of its own alive.
FORK = """
import os, sys, coordd
name = sys.argv[1]
c = coordd.Client()
with c.lock(name, ttl=6) as held, c.register(name + ".me", ""), c.follow(name) as view:
    if os.fork():
        view.wait(1 << 60)
    assert held.lost.is_set()
    try:
        held.put(name, "")
        sys.exit("the child has used the lock of its parent")
    except coordd.LockLost:
        pass
    assert held.key in view.snapshot()
with c, c.lock(name + ".child"):
    print(held.key)
    sys.stdin.read()
"""

ASYNC_FORK = """
import asyncio, os, sys, coordd
name = sys.argv[1]
c = coordd.AsyncClient()

async def child(lock, held, registration):
    assert held.lost.is_set()
    await lock.release()
    await registration.close()
    async with c, c.lock(name + ".child"):
        print(held.key)
        await asyncio.to_thread(sys.stdin.read)

async def main():
    lock = c.lock(name, ttl=6)
    async with lock as held, c.register(name + ".me", "") as registration:
        if os.fork():
            await asyncio.Future()
        asyncio.run(child(lock, held, registration))
        os._exit(0)

asyncio.run(main())
"""


@pytest.mark.parametrize("program", [FIRST, ASYNC], ids=["threads", "asyncio"])
def test_sample(python, program):
    process = python(program)
    assert re.fullmatch(r"token \d+\n", process.communicate(timeout=LIMIT)[0])
    assert process.returncode == 0


def test_worker(python, shared):
    assert WORKER == (ROOT / "examples/python/worker.py").read_text()
    assert len(WORKER.splitlines()) <= 30
    # A job in the background of a script inherits an ignored SIGINT.
    program = "import signal; signal.signal(signal.SIGINT, signal.default_int_handler)\n" + WORKER
    with coordd.Client(shared.urls) as c, c.watch("jobs/report.result") as reports:
        a = python(program, "a")
        assert reports.poll(LIMIT).text == "hello from a"
        b = python(program, "b")
        c.put("config/greeting", "hi")
        assert "hi from a" in (reports.poll(LIMIT).text for _ in range(LIMIT))
        a.send_signal(signal.SIGINT)
        assert "hi from b" in (reports.poll(LIMIT).text for _ in range(LIMIT))
        a.wait(LIMIT)
        assert [entry.key for entry in c.list("services/")] == ["services/worker/b"]
        b.send_signal(signal.SIGINT)
        b.wait(LIMIT)


@pytest.mark.parametrize("program", [FORK, ASYNC_FORK], ids=["threads", "asyncio"])
def test_child_neither_releases_nor_renews(python, shared, name, program):
    parent = python(program, name)
    key = parent.stdout.readline().strip()
    with coordd.Client(shared.urls) as c, c.watch(key) as events:
        assert c.leader(name).key == key
        assert c.get(name + ".me")
        parent.kill()
        assert events.poll(LIMIT).expired
        assert c.leader(name + ".child")
