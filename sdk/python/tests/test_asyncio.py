import asyncio
import inspect

import pytest
from members import LIMIT, eventually

import coordd
from coordd import _http


@pytest.fixture
def run(shared):
    """Runs a coroutine function with a client. No cancellation may remain for the code after it."""

    async def main(test, urls):
        async with coordd.AsyncClient(urls, timeout=LIMIT) as c, asyncio.timeout(LIMIT):
            await test(c)
            await asyncio.sleep(0.01)
        assert asyncio.current_task().cancelling() == 0

    return lambda test, urls=shared.urls: asyncio.run(main(test, urls))


@pytest.mark.parametrize("kind", ["Client", "Held", "Lock", "Observer", "Registration", "View", "Watch"])
def test_same_calls(kind):
    def calls(cls):
        public = [(name, member) for name, member in inspect.getmembers(cls) if not name.startswith("_")]
        return {name: callable(member) and inspect.signature(member).parameters for name, member in public}

    assert calls(getattr(coordd, kind)) == calls(getattr(coordd, "Async" + kind))


@pytest.mark.parametrize("lost", ["/outer", "/inner", "/"])
def test_loss_cancels_the_block(run, name, lost):
    async def test(c):
        losses = asyncio.Queue()
        with pytest.raises(coordd.LockLost, match=name + lost):
            async with c.lock(name + "/outer", on_lost=losses.put), c.lock(name + "/inner", on_lost=losses.put):
                await c.delete(name + lost, prefix=True)
                await asyncio.Future()
        assert isinstance(await losses.get(), coordd.LockLost)
        assert not [entry async for entry in c.list(name)]

    run(test)


def test_loss_that_the_block_notices_itself(run, name):
    async def test(c):
        with pytest.raises(coordd.LockLost):
            async with c.lock(name) as held:
                await c.delete(held.key)
                await held.put(name, "")

    run(test)


def test_other_cancellation_stays_one(run, name):
    async def hold(c):
        task = asyncio.current_task()
        async with c.lock(name, on_lost=lambda _: task.cancel()) as held:
            await c.delete(held.key)
            await asyncio.Future()

    async def test(c):
        task = asyncio.create_task(hold(c))
        await asyncio.wait([task])
        assert task.cancelled()

    run(test)


def test_cancelled_holder_and_waiters_leave_the_queue(run, name):
    async def hold(c):
        async with c.lock(name, ttl=600):
            await asyncio.Future()

    async def test(c):
        tasks = [asyncio.create_task(hold(c)) for _ in range(3)]
        while len([entry async for entry in c.list(name)]) < 3:
            await asyncio.sleep(0.01)
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        assert await c.leader(name) is None

    run(test)


def test_cancelled_wait_loses_no_event(run, name):
    async def test(c):
        events = await c.watch(name)
        for _ in range(5):
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(anext(events), 0.01)
            revision = await c.put(name, "")
            assert (await anext(events)).revision == revision
        async for event in c.watch(name, revision=revision):
            assert event.version == 5
            break

    run(test)


def test_impatient_caller_leaves_a_frozen_member(run, relay, shared):
    async def test(c):
        while True:
            try:
                return await asyncio.wait_for(c.get("ready"), 0.5)
            except TimeoutError:
                continue

    relay.up = lambda _: b""
    run(test, [relay.url, *shared.urls])


def test_burst_of_calls(run, relay, name, patient):
    async def test(c):
        revisions = await asyncio.gather(*(c.put(name, "") for _ in range(50)))
        assert len(set(revisions)) == (await c.get(name)).version == 50
        assert relay.connections <= _http.MAX_IDLE

    run(test, [relay.url])


def test_other_event_loop(run):
    async def test(c):
        await c.get("ready")
        with pytest.raises(RuntimeError, match="another event loop"):
            await asyncio.to_thread(asyncio.run, c.get("ready"))

    run(test)


def test_second_reader_of_a_watch_is_refused(run, name):
    async def test(c):
        events = await c.watch(name)
        first, second, revision = await asyncio.gather(
            anext(events), anext(events), c.put(name, ""), return_exceptions=True
        )
        assert first.revision == revision
        assert isinstance(second, RuntimeError)

    run(test)


def test_burst_of_calls_has_few_connections(run, relay, patient):
    async def test(c):
        assert all(await asyncio.gather(*(c.get("ready") for _ in range(3 * _http.MAX_IDLE))))
        assert relay.connections == _http.MAX_IDLE

    relay.up = lambda data: eventually(lambda: relay.connections >= _http.MAX_IDLE) and data
    run(test, [relay.url])


def test_write_that_gets_no_turn_is_not_sent(shared, name):
    async def main():
        async with coordd.AsyncClient(shared.urls, timeout=0.1) as c:
            for _ in range(_http.MAX_IDLE):
                assert await c._core().caller.turns.take(0)
            with pytest.raises(coordd.Unavailable, match="earlier calls"):
                await c.put(name, "")

    asyncio.run(main())
