"""Compares the latency of a put and a get with that of etcd3gw. Run it with make bench-python.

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
from pathlib import Path
from urllib.parse import urlsplit

import etcd3gw
from members import HOST, Cluster, clear_variables

import coordd

ROUNDS = 100
CALLS = 20


async def measure(call, *args):
    began = time.perf_counter()
    if inspect.iscoroutine(result := call(*args)):
        await result
    return time.perf_counter() - began


async def compare(url):
    times = defaultdict(list)
    cpu = defaultdict(float)
    with coordd.Client(url) as threads:
        async with coordd.AsyncClient(url) as tasks:
            clients = {
                "etcd3gw": etcd3gw.Etcd3Client(HOST, urlsplit(url).port, api_path="/v3/"),
                "Client": threads,
                "AsyncClient": tasks,
            }
            for _ in range(ROUNDS):
                for call, args in ("put", ["key", "v" * 100]), ("get", ["key"]):
                    for name, client in clients.items():
                        began = time.process_time()
                        times[name, call] += [await measure(getattr(client, call), *args) for _ in range(CALLS)]
                        cpu[name, call] += time.process_time() - began
    print(f"median latency and mean CPU time of {ROUNDS * CALLS} calls, with Python {platform.python_version()}")
    for (name, call), samples in times.items():
        median = statistics.median(samples)
        ratio = median / statistics.median(times["etcd3gw", call])
        spent = cpu[name, call] / len(samples)
        print(f"{name:12} {call} {median * 1000:6.2f} ms {ratio:5.2f} of etcd3gw, CPU {spent * 1000:5.2f} ms")


if __name__ == "__main__":
    clear_variables()
    with tempfile.TemporaryDirectory() as folder, contextlib.closing(Cluster(Path(folder))) as cluster:
        # etcd3gw searches all variables for a proxy in each call, so it is fastest without any.
        os.environ.clear()
        asyncio.run(compare(cluster.urls[0]))
