"""Compares the latency of a put and a get with that of etcd3gw. Run it with make bench-python.

The clients take turns in short rounds at one member without fsync, so that noise affects them alike.
"""

import asyncio
import contextlib
import inspect
import os
import statistics
import tempfile
import time
from collections import defaultdict
from pathlib import Path

import etcd3gw
import httpx
from members import HOST, Cluster, clear_variables

import coordd

ROUNDS = 40
CALLS = 50


async def measure(call, *args):
    began = time.perf_counter()
    if inspect.iscoroutine(result := call(*args)):
        await result
    return time.perf_counter() - began


async def bare_get(transport, url):
    """Reads the key with httpx alone, which is the lower bound for AsyncClient."""
    request = httpx.Request("POST", url + "/v3/kv/range", content=b'{"key": "a2V5"}')
    await (await transport.handle_async_request(request)).aread()


async def compare(url):
    times = defaultdict(list)
    with coordd.Client(url) as threads:
        async with coordd.AsyncClient(url) as tasks, httpx.AsyncHTTPTransport() as transport:
            clients = {
                "etcd3gw": etcd3gw.Etcd3Client(HOST, httpx.URL(url).port, api_path="/v3/"),
                "Client": threads,
                "AsyncClient": tasks,
            }
            for _ in range(ROUNDS):
                for name, client in clients.items():
                    for _ in range(CALLS):
                        times[name, "put"].append(await measure(client.put, "key", "v" * 100))
                        times[name, "get"].append(await measure(client.get, "key"))
                for _ in range(CALLS):
                    times["async httpx", "get"].append(await measure(bare_get, transport, url))
    print(f"medians of {ROUNDS * CALLS} calls, with httpx {httpx.__version__}")
    for (name, call), samples in times.items():
        median = statistics.median(samples)
        ratio = median / statistics.median(times["etcd3gw", call])
        print(f"{name:12} {call} {median * 1000:6.2f} ms {ratio:5.2f} of etcd3gw")


if __name__ == "__main__":
    clear_variables()
    with tempfile.TemporaryDirectory() as folder, contextlib.closing(Cluster(Path(folder))) as cluster:
        # etcd3gw searches all variables for a proxy in each call, so it is fastest without any.
        os.environ.clear()
        asyncio.run(compare(cluster.urls[0]))
