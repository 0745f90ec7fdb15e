"""The host of AsyncClient: how tasks of asyncio call the engine, and how the engine calls their event loop.

Only the program's callbacks run as tasks in that loop.
"""

import asyncio
import contextlib
import contextvars
import inspect
from collections.abc import Callable
from typing import TypeVar

from ._core import Callback, Core, Resource
from ._engine import Task
from ._log import log
from ._waits import Flag, Job

T = TypeVar("T")


def _start(core: Core, task: Task[T]) -> asyncio.Future[None]:
    """Starts a task in the engine, and returns a future for its end."""
    loop = asyncio.get_running_loop()
    ended: asyncio.Future[None] = loop.create_future()

    def wake() -> None:
        if not ended.done():
            ended.set_result(None)

    def report() -> None:
        # The loop may be closed.
        with contextlib.suppress(RuntimeError):
            loop.call_soon_threadsafe(wake)

    task.done.listeners[report] = None
    core.engine.start(task)
    return ended


async def run(core: Core, job: Job[T]) -> T:
    """Runs a job in the engine, and cancels the job if the caller is cancelled."""
    if core.caller.inherited:
        job.close()
        core.caller.check_open()
    task = Task(job)
    try:
        await _start(core, task)
    except BaseException:
        core.engine.abandon(task)
        raise
    return task.result()


async def finish(core: Core, job: Job[T], wait: bool = True) -> T | None:
    """Runs a cleanup in the engine, which continues if the caller is cancelled."""
    if core.caller.inherited:
        job.close()
        return None
    task = Task(job)
    if not wait:
        core.engine.start(task)
        return None
    await _start(core, task)
    return task.result()


async def close(core: Core, resource: Resource, wait: bool = True) -> None:
    """Closes a resource."""
    await finish(core, resource.close(), wait)
    core.guards.pop(resource, None)


def _running_loop() -> asyncio.AbstractEventLoop | None:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


def can_wait(error: BaseException | None, in_generator: bool = False) -> bool:
    """Reports whether a cleanup may wait after an exception.

    A coroutine that the garbage collector closes cannot wait. An asynchronous generator that a task closes can.
    """
    if not isinstance(error, GeneratorExit):
        return True
    return in_generator and _running_loop() is not None and asyncio.current_task() is not None


async def _call(callback: Callback, argument: object) -> None:
    try:
        if inspect.iscoroutine(result := callback(argument)):
            await result
    except Exception as error:
        log.error("the callback %r has failed", callback, cause=error)


class Tasks:
    """Implements _core.Host and _core.Callbacks."""

    def __init__(self) -> None:
        self._loop: asyncio.AbstractEventLoop | None = None
        self._context = contextvars.Context()
        # The event loop itself keeps no task alive.
        self._on_lost: set[asyncio.Task[None]] = set()
        self._on_change: set[asyncio.Task[None]] = set()

    def attach(self) -> bool:
        loop = _running_loop()
        if loop and not self._loop:
            self._context = contextvars.copy_context()
            self._loop = loop
        return loop is not None and loop is self._loop

    def gone(self) -> bool:
        return self._loop is not None and self._loop.is_closed()

    def deliver(self, function: Callable[[], object]) -> None:
        if not self._loop:
            # This is a view in a forked child whose event loop has not started yet.
            function()
            return
        # The loop may be closed.
        with contextlib.suppress(RuntimeError):
            self._loop.call_soon_threadsafe(function, context=self._context.copy())

    def notify(self, callback: Callback, argument: object) -> None:
        self.deliver(lambda: self._create_task(self._on_lost, callback, argument))

    def callbacks(self) -> "Tasks":
        return self

    def call(self, callback: Callback, argument: object) -> Flag | None:
        if not self._loop:
            return None
        done = Flag()

        def start() -> None:
            self._create_task(self._on_change, callback, argument).add_done_callback(lambda _: done.set())

        self.deliver(start)
        return done

    def close(self) -> None:
        pass

    async def cancel_callbacks(self) -> None:
        """Cancels the callbacks of views until they have ended, except for the caller."""
        while others := {task for task in self._on_change if not task.done()} - {asyncio.current_task()}:
            for task in others:
                task.cancel()
            await asyncio.wait(others, timeout=1)

    def _create_task(self, group: set[asyncio.Task[None]], callback: Callback, argument: object) -> asyncio.Task[None]:
        task = asyncio.create_task(_call(callback, argument), name="coordd callback")
        group.add(task)
        task.add_done_callback(group.discard)
        return task
