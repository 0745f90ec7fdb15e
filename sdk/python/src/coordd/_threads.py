"""The host of Client: how threads call the engine, and how the engine calls them."""

import contextlib
import inspect
import sys
from collections.abc import Callable
from typing import TypeVar

from . import _clock
from ._core import Callback, Core, Resource
from ._engine import Task
from ._log import Worker, log
from ._waits import Flag, Job, NoThread, Process, in_engine, start_thread

T = TypeVar("T")


def _blocked(core: Core) -> bool:
    """Reports whether this thread would stop an engine, or wait for one forever. Both cases occur in finalizers."""
    return core.engine.current() or in_engine() or sys.is_finalizing()


def run(core: Core, job: Job[T]) -> T:
    """Runs a job in the engine, and cancels the job if this thread is interrupted."""
    if core.caller.inherited or _blocked(core):
        job.close()
        core.caller.check_open()
        raise RuntimeError("a finalizer cannot wait for the client's thread")
    task = Task(job)
    try:
        core.engine.start(task)
        task.done.wait()
    except BaseException:
        core.engine.abandon(task)
        raise
    core.engine.process.check()
    return task.result()


def finish(core: Core, job: Job[T]) -> T | None:
    """Runs a cleanup in the engine, which continues if this thread is interrupted or cannot wait."""
    if core.caller.inherited:
        job.close()
        return None
    task = Task(job)
    if sys.is_finalizing() and not core.engine.current():
        core.engine.run_at_exit(task, _clock.after(core.caller.settings.timeout))
        return task.result()
    # An engine without a thread has no leases.
    with contextlib.suppress(NoThread):
        core.engine.start(task)
        if not _blocked(core):
            task.done.wait()
            return task.result()
    return None


def close(core: Core, resource: Resource) -> None:
    """Closes a resource."""
    finish(core, resource.close())
    core.guards.pop(resource, None)


def _call(callback: Callback, argument: object) -> None:
    try:
        complete(callback(argument))
    except SystemExit:
        log.error("sys.exit in the callback %r ends only that call, and the program continues: use os._exit", callback)
    except BaseException as error:
        log.error("the callback %r has failed", callback, cause=error)


def complete(result: object) -> None:
    """Runs the result of a callback if it is a coroutine, which must not suspend."""
    if inspect.iscoroutine(result):
        with contextlib.closing(result), contextlib.suppress(StopIteration):
            result.send(None)
            raise TypeError("a callback of Client must not await anything: use AsyncClient")


class _Callbacks(Worker):
    """Implements _core.Callbacks with one thread."""

    def call(self, callback: Callback, argument: object) -> Flag:
        return self.do(lambda: _call(callback, argument))


class Threads:
    """Implements _core.Host."""

    def attach(self) -> bool:
        return True

    def gone(self) -> bool:
        return False

    def deliver(self, function: Callable[[], object]) -> None:
        function()

    def notify(self, callback: Callback, argument: object) -> None:
        process = Process()

        def call() -> None:
            # Under gevent, a thread that has not begun at a fork begins in the child, too.
            if not process.forked:
                _call(callback, argument)

        try:
            start_thread("on_lost", call, daemon=False)
        except RuntimeError:
            # The callback must still stop the work.
            call()

    def callbacks(self) -> _Callbacks:
        return _Callbacks("on_change")
