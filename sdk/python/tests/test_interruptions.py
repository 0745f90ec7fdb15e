"""Tests in which something interrupts the client: a cancellation, a signal, or a lack of resources."""

import asyncio
import queue
import sys
import threading

import anyio
import pytest
from members import LIMIT, address, eventually

import coordd
from coordd import _watch


def test_cancel_scope_releases_the_lock(shared, name):
    """A scope of anyio, as in Starlette, cancels each further await, including those of the release."""

    async def main():
        async with coordd.AsyncClient(shared.urls, timeout=LIMIT) as c:
            with anyio.CancelScope() as scope:
                async with c.lock(name), c.register(name, "", ttl=600):
                    scope.cancel()
                    await asyncio.Future()

    asyncio.run(main())
    assert not shared.cli("get", "--prefix", name)


def test_cancellation_of_all_tasks_hides_no_loss(shared, name):
    async def main():
        async with coordd.AsyncClient(shared.urls, timeout=LIMIT) as c, c.lock(name) as held:
            for task in asyncio.all_tasks() - {asyncio.current_task()}:
                task.cancel()
            await c.delete(held.key)
            await asyncio.sleep(LIMIT)
            pytest.fail("the block has continued without its lock")

    with pytest.raises(coordd.LockLost):
        asyncio.run(main())


def test_cancelled_task_can_retry_a_call():
    async def main():
        asyncio.current_task().cancel()
        with pytest.raises(asyncio.CancelledError):
            await asyncio.Future()
        async with coordd.AsyncClient(address(), timeout=1) as c:
            with pytest.raises(coordd.Unavailable):
                await c.get("k")

    asyncio.run(main())


def test_cancelled_handshake_closes_its_socket():
    async def main():
        accepted = asyncio.Queue()
        silent = address()
        server = await asyncio.start_server(lambda *streams: accepted.put_nowait(streams), *silent.split(":"))
        async with coordd.AsyncClient("https://" + silent, timeout=LIMIT) as c:
            call = asyncio.create_task(c.get("k"))
            reader, writer = await accepted.get()
            await reader.read(1)
            call.cancel()
        await asyncio.wait_for(reader.read(), LIMIT)
        assert reader.at_eof()
        writer.close()
        server.close()

    asyncio.run(main())


def test_proxy_hangs_up_during_the_handshake(connect, relay):
    relay.cut()
    with pytest.raises(coordd.Unavailable):
        connect(relay.url.replace("http:", "https:"), timeout=1).put("k", "v")


def test_losses_are_reported_when_no_thread_can_start(shared, name, monkeypatch):
    def refuse(_):
        raise RuntimeError("can't start new thread")

    losses = queue.Queue()
    with coordd.Client(shared.urls, timeout=LIMIT) as c:
        c.register(name, "", ttl=600)
        locks = [c.lock(name + suffix, on_lost=losses.put).acquire() for suffix in "ab"]
        monkeypatch.setattr(threading.Thread, "start", refuse)
        c.delete(name)
        for held in locks:
            c.delete(held.key)
            assert isinstance(losses.get(timeout=LIMIT), coordd.LockLost)


def test_exit_in_a_callback_is_reported(shared, name, caplog):
    with coordd.Client(shared.urls, timeout=LIMIT) as c:
        c.lock(name, on_lost=sys.exit).acquire()
    eventually(lambda: "os._exit" in caplog.text)


def test_interrupted_watch_loses_no_event(shared, name, monkeypatch):
    def interrupt(_):
        raise KeyboardInterrupt

    with coordd.Client(shared.urls, timeout=LIMIT) as c, c.watch(name) as events:
        c.put(name, "first")
        with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
            patch.setattr(_watch, "_event", interrupt)
            events.poll(LIMIT)
        c.put(name, "second")
        assert [events.poll(LIMIT).text, events.poll(LIMIT).text] == ["first", "second"]
