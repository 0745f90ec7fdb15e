"""Compares the latency of a put and a get with that of etcd3gw, and measures views. Run it with make bench-python.

The clients take turns in short rounds at one member without fsync, so that noise affects them alike. The CPU time is
that of all threads of this process.
"""

import asyncio
import contextlib
import inspect
import os
import platform
import statistics
import tempfile
import time
from collections import defaultdict
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import etcd3gw
from members import HOST, Cluster, clear_variables

import coordd

ROUNDS = 100
CALLS = 20

KEYS = 10_000, 100_000
VIEWS = 500
IDLE_SECONDS = 10


async def settle(result: Any) -> Any:
    """Returns the result of a call of either client."""
    return await result if inspect.isawaitable(result) else result


async def measure(call, *args):
    began = time.perf_counter()
    await settle(call(*args))
    return time.perf_counter() - began


async def compare(url, size, rounds):
    times = defaultdict(list)
    cpu = defaultdict(float)
    with coordd.Client(url) as threads:
        async with coordd.AsyncClient(url) as tasks:
            clients = {
                "etcd3gw": etcd3gw.Etcd3Client(HOST, urlsplit(url).port, api_path="/v3/"),
                "Client": threads,
                "AsyncClient": tasks,
            }
            for _ in range(rounds):
                for call, args in ("put", ["key", "v" * size]), ("get", ["key"]):
                    for name, client in clients.items():
                        began = time.process_time()
                        times[name, call] += [await measure(getattr(client, call), *args) for _ in range(CALLS)]
                        cpu[name, call] += time.process_time() - began
    calls = f"{rounds * CALLS} calls with values of {size} bytes"
    print(f"median latency and mean CPU time of {calls}, with Python {platform.python_version()}")
    for (name, call), samples in times.items():
        median = statistics.median(samples)
        ratio = median / statistics.median(times["etcd3gw", call])
        spent = cpu[name, call] / len(samples)
        print(f"{name:12} {call} {median * 1000:6.2f} ms {ratio:5.2f} of etcd3gw, CPU {spent * 1000:5.2f} ms")


@contextlib.asynccontextmanager
async def connect(kind: type, url: str) -> AsyncIterator[Any]:
    client = kind(url)
    try:
        yield client
    finally:
        await settle(client.close())


async def changes(kind: type, url: str) -> None:
    """Prints the CPU time of a put that reaches on_change, for views of two sizes. The callback keeps its snapshot."""
    cpu = dict.fromkeys(KEYS, 0.0)
    latest = {}
    async with connect(kind, url) as c:
        views = {}
        for keys in KEYS:
            for first in range(0, keys, 100):
                await settle(c.transaction(put={f"{keys}/{i}": "v" for i in range(first, first + 100)}))
            views[keys] = await settle(c.follow(f"{keys}/", on_change=lambda snapshot: latest.update(kept=snapshot)))
        for _ in range(ROUNDS // 4):
            for keys, view in views.items():
                began = time.process_time()
                for _ in range(CALLS):
                    await settle(view.wait(await settle(c.put(f"{keys}/0", "v"))))
                cpu[keys] += time.process_time() - began
    few, many = (cpu[keys] / (ROUNDS // 4 * CALLS) * 1000 for keys in KEYS)
    sizes = f"{few:.2f} ms with {KEYS[0]} keys, {many:.2f} ms with {KEYS[1]}"
    print(f"{kind.__name__:12} a change in on_change: CPU {sizes}, ratio {many / few:.2f}")


async def idle(kind: type, url: str) -> None:
    """Prints the share of a core that idle views use."""
    async with connect(kind, url) as c:
        views = [await settle(c.follow(f"idle/{i}/")) for i in range(VIEWS)]
        began = time.process_time()
        await asyncio.sleep(IDLE_SECONDS)
        share = (time.process_time() - began) / IDLE_SECONDS
        age = max(view.age for view in views)
    print(f"{kind.__name__:12} {VIEWS} idle views: {share:.1%} of a core, highest age {age:.1f} s")


if __name__ == "__main__":
    clear_variables()
    with tempfile.TemporaryDirectory() as folder, contextlib.closing(Cluster(Path(folder))) as cluster:
        # etcd3gw searches all variables for a proxy in each call, so it is fastest without any.
        os.environ.clear()
        asyncio.run(compare(cluster.urls[0], 100, ROUNDS))
        asyncio.run(compare(cluster.urls[0], 1 << 20, 3))
        for row in changes, idle:
            for kind in coordd.Client, coordd.AsyncClient:
                asyncio.run(row(kind, cluster.urls[0]))
