"""How the coroutines of this package wait, and how a thread drives one of them.

A coroutine suspends only by awaiting a Wait. The function block drives it on the caller's thread, and an Engine drives
many on its own. The coroutines do not know asyncio.

An exception from a signal handler may interrupt everything here at any point. So no thread ever holds a mutex that
another one waits for.
"""

import _thread
import contextlib
import os
import selectors
import sys
import threading
import time
from collections.abc import Callable, Coroutine, Generator
from dataclasses import dataclass
from typing import Any, TypeVar, cast

from . import _clock
from ._errors import Closed

T = TypeVar("T")

Job = Coroutine[Any, Any, T]

FOREVER = float("inf")

# Unlike epoll and kqueue, these keep no state in the kernel that a forked child would share with its parent.
Selector: type[selectors.BaseSelector] = getattr(selectors, "PollSelector", selectors.SelectSelector)

# Python postpones the handler of a signal that arrives just before a thread blocks. So threads wake up this often.
_SLICE = 0.5


class Process:
    """The process that has created this object."""

    def __init__(self) -> None:
        self._pid = os.getpid()

    @property
    def forked(self) -> bool:
        """Reports whether the caller runs in a forked child of the process."""
        return os.getpid() != self._pid

    def check(self) -> None:
        """Raises Closed in a forked child of the process."""
        if self.forked:
            raise Closed("this object or call belongs to the parent process: create it again after the fork")


class Flag(threading.Event):
    """An event for threads and coroutines. An interrupted wait of its base class can block set forever.

    For the threads of a forked child, the flag is set, because whoever would set it works only in the parent.
    """

    def __init__(self) -> None:
        self._flag = False
        self._process = Process()
        # The method set calls these functions. They must not block, and must tolerate further calls.
        self.listeners: dict[Callable[[], object], None] = {}

    def is_set(self) -> bool:
        return self._flag or self._process.forked

    def set(self) -> None:
        self._flag = True
        for listener in self.listeners.copy():
            listener()

    def clear(self) -> None:
        self._flag = False

    def wait(self, timeout: float | None = None) -> bool:
        deadline = _clock.after(timeout)
        gate = threading.Lock()
        gate.acquire()

        def open_gate() -> None:
            with contextlib.suppress(RuntimeError):
                gate.release()

        try:
            self.listeners[open_gate] = None
            while not self.is_set() and (left := deadline - _clock.now()) > 0:
                if gate.acquire(timeout=min(left, _SLICE)):
                    return True
        finally:
            self.listeners.pop(open_gate, None)
        return self.is_set()

    async def until(self, deadline: float = FOREVER) -> bool:
        """Waits in a coroutine, and reports whether the flag is set."""
        if not self._flag:
            await Wait(deadline, self)
        return self._flag


@dataclass(slots=True, eq=False)
class Wait:
    """A wait until a deadline. It ends earlier if its flag is set, or if its descriptor has one of the events."""

    deadline: float
    flag: Flag | None = None
    descriptor: int = -1
    events: int = 0

    def __await__(self) -> Generator["Wait", None, None]:
        yield self


def over(deadline: float, flag: Flag | None) -> bool:
    """Reports whether a deadline has passed, or a flag is set."""
    return _clock.now() >= deadline or (flag is not None and flag.is_set())


# These are the threads of all engines. A forked child uses the ids of its parent's threads again.
engine_threads: set[tuple[int, int]] = set()


def this_thread() -> tuple[int, int]:
    """Returns the ids of this process and of this thread."""
    return os.getpid(), threading.get_ident()


def in_engine() -> bool:
    """Reports whether this is the thread of any client's engine. The garbage collector can run finalizers there."""
    return this_thread() in engine_threads


def block(job: Job[T]) -> T:
    """Runs a coroutine to its end on this thread, unless that would stop the renewals of an engine."""
    try:
        process = Process()
        if in_engine():
            raise RuntimeError("a finalizer cannot wait on the client's thread: make this call outside of __del__")
        while True:
            wait: Wait = job.send(None)
            timeout = max(wait.deadline - _clock.now(), 0)
            if wait.flag:
                wait.flag.wait(timeout)
            elif wait.events:
                selector = Selector()
                selector.register(wait.descriptor, wait.events)
                selector.select(min(timeout, _SLICE))
            else:
                time.sleep(timeout)
            process.check()
    except StopIteration as end:
        return cast(T, end.value)
    finally:
        job.close()


class NoThread(RuntimeError):
    """The process has too many threads, or is exiting."""


def start_thread(name: str, function: Callable[[], None], daemon: bool = True) -> None:
    """Starts a thread, or raises RuntimeError. The caller must be safe from signal handlers."""
    # Python 3.11 would wait forever for the thread.
    if sys.is_finalizing():
        raise NoThread("the interpreter is exiting")
    threading.Thread(target=function, name=f"coordd {name}", daemon=daemon).start()


def start_once(running: _thread.LockType, name: str, function: Callable[[], None]) -> None:
    """Runs a function in a daemon thread, unless running is locked. The thread locks it, and the function unlocks it.

    An interrupted Thread.start can leave its thread blocked, so a bare thread makes that call.
    """
    started = Flag()

    def launch() -> None:
        first = running.acquire(blocking=False)
        started.set()
        if first:
            try:
                start_thread(name, function)
            except RuntimeError:
                function()

    if running.locked():
        return
    if sys.is_finalizing():
        raise NoThread("the interpreter is exiting")
    try:
        _thread.start_new_thread(launch, ())
    except RuntimeError as error:
        # A subclass comes from a signal handler.
        if type(error) is not RuntimeError:
            raise
        raise NoThread(f"cannot start the client's thread: {error}") from None
    started.wait(_SLICE)
