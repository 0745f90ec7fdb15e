"""The thread that owns the state of a client. _core explains why there is one.

Other threads use only submit, start and abandon, and the flag and the result of a task. Everything else belongs to the
engine's thread, whose tasks switch only at an await.

This is no event loop of asyncio, because a forked child would share its epoll, gevent would show it to all greenlets,
and its rules for cancellation differ between versions of Python.
"""

import contextlib
import functools
import selectors
import socket
import threading
from collections import OrderedDict, deque
from collections.abc import Callable
from typing import Any, Generic, TypeVar, cast

from . import _clock
from ._errors import Closed, Error
from ._log import Worker, log
from ._net import Socket
from ._waits import FOREVER, Flag, Job, Process, Selector, Wait, engine_threads, start_once, this_thread

T = TypeVar("T")

# The engine reads the clock this often. Timers cannot replace that, because they stop while the machine is suspended.
TICK = 0.1

# The thread ends after this time without tasks, so a client that nobody closes leaves no thread behind.
_LINGER = 5.0


class Interrupted(BaseException):
    """Unwinds a cancelled task, which then fails with the reason."""

    def __init__(self, reason: Error) -> None:
        self.reason = reason


class Task(Generic[T]):
    """A coroutine in an engine, and its outcome."""

    def __init__(self, job: Job[T]) -> None:
        self.job = job
        self.done = Flag()
        self.value: T | None = None
        self.error: BaseException | None = None
        self.wait: Wait | None = None
        self.wake: Callable[[], None] = lambda: None
        self.awaited = False
        self.cancelled = False
        self.ended = False

    def report(self) -> None:
        """Sets done. Listeners that refer to the task would keep its value until the next garbage collection."""
        self.done.set()
        self.done.listeners.clear()

    def result(self) -> T:
        """Returns the value of a task that is done, or raises its exception."""
        if self.error:
            raise self.error
        return cast(T, self.value)


class Engine:
    """Runs tasks in a thread that exists only while it is needed. It calls on_tick after each TICK."""

    def __init__(self, on_tick: Callable[[], None]) -> None:
        self.used = False
        self.closed = False
        self.task: Task[Any] | None = None
        self.process = Process()
        self._on_tick = on_tick
        self._tick = 0.0
        self._running = threading.Lock()
        self._thread: int | None = None
        # Each entry belongs to a call, a task or a lease, so those bound the length.
        self._inbox: deque[Callable[[], object]] = deque()
        self._bell: tuple[Socket, Socket] | None = None
        self._selector = Selector()
        self._deadlines: dict[Task[Any], float] = {}

    @property
    def inherited(self) -> bool:
        """Reports whether this is a copy in a forked child, where it does nothing."""
        return self.process.forked

    def current(self) -> bool:
        """Reports whether this is the engine's thread."""
        return threading.get_ident() == self._thread

    def submit(self, function: Callable[[], object]) -> None:
        """Lets the engine call a function, after those that were submitted before."""
        if self.inherited:
            return
        self.used = True
        self._inbox.append(function)
        if self.current():
            return
        start_once(self._running, "engine", self._serve)
        # This reference keeps both descriptors open, even if the thread ends now.
        if bell := self._bell:
            try:
                bell[1].send(b"\0")
            except BlockingIOError:
                pass

    def start(self, task: Task[Any]) -> None:
        """Lets the engine run a task for a caller."""
        task.awaited = True
        self.submit(lambda: None if task.cancelled else self._step(task))

    def abandon(self, task: Task[Any]) -> None:
        """Lets the engine cancel a task whose caller has left. The task need not have been started."""
        self.submit(lambda: self.cancel(task, Closed("the caller has left")))

    def run_at_exit(self, task: Task[Any], deadline: float) -> None:
        """Runs a task on the caller's thread. A finalizing interpreter has stopped the engine's thread for good."""
        stopped = self._selector
        self._selector = Selector()
        for key in list(stopped.get_map().values()):
            self._selector.register(key.fd, key.events, key.data)
        self._thread = threading.get_ident()
        try:
            self._step(task)
            # If the thread has stopped in the middle of a step, the task may never end.
            while not task.ended and _clock.now() < deadline:
                self._poll()
                self._work()
        finally:
            self._thread = None

    def spawn(self, job: Job[T]) -> Task[T]:
        """Starts a task, and runs it until its first wait. Unexpected exceptions go to the log."""
        task = Task(job)

        def report() -> None:
            if task.error and not isinstance(task.error, Error):
                log.error("a background task has failed", cause=task.error)

        task.done.listeners[report] = None
        self._step(task)
        return task

    def cancel(self, task: Task[Any], reason: Error) -> None:
        """Raises Interrupted at the wait of another task. That happens only once, so its cleanup may wait."""
        if not task.cancelled and not task.ended:
            task.cancelled = True
            self._step(task, Interrupted(reason))

    def _resume(self, task: Task[Any], wait: Wait) -> None:
        if task.wait is wait:
            self._step(task)

    def _step(self, task: Task[Any], interruption: Interrupted | None = None) -> None:
        """Runs a task until its next wait."""
        self._unpark(task)
        outer = self.task
        self.task = task
        try:
            self._park(task, task.job.throw(interruption) if interruption else task.job.send(None))
            return
        except StopIteration as end:
            task.value = end.value
        except Interrupted as end:
            task.error = end.reason
        except BaseException as error:
            task.error = error
        finally:
            self.task = outer
        self._finish(task)

    def _finish(self, task: Task[Any]) -> None:
        """Reports the end of a task. A caller learns of it after the log is written, because it may then exit."""
        task.ended = True
        if task.awaited and log.written and not log.written.is_set():
            self.spawn(self._report_after(task, log.written, log.deadline))
        else:
            task.report()

    async def _report_after(self, task: Task[Any], written: Flag, deadline: float) -> None:
        await written.until(deadline)
        task.report()

    def _park(self, task: Task[Any], wait: Wait) -> None:
        if wait.events:
            self._selector.register(wait.descriptor, wait.events, task)
        task.wait = wait
        self._deadlines[task] = wait.deadline
        if wait.flag:
            task.wake = functools.partial(self.submit, lambda: self._resume(task, wait))
            wait.flag.listeners[task.wake] = None
            if wait.flag.is_set():
                task.wake()

    def _unpark(self, task: Task[Any]) -> None:
        if wait := task.wait:
            task.wait = None
            del self._deadlines[task]
            if wait.events:
                self._selector.unregister(wait.descriptor)
            if wait.flag:
                wait.flag.listeners.pop(task.wake, None)
                task.wake = lambda: None

    def _serve(self) -> None:
        while True:
            self._thread = threading.get_ident()
            log.worker = Worker("log")
            engine_threads.add(this_thread())
            try:
                self._loop()
            finally:
                engine_threads.discard(this_thread())
                log.worker.close()
                if self._bell:
                    self._selector.unregister(self._bell[0].fileno())
                self._bell = None
                self._thread = None
                self._running.release()
            # Whoever has submitted something meanwhile has started no thread.
            if self.inherited or not self._inbox or not self._running.acquire(blocking=False):
                return

    def _loop(self) -> None:
        busy = _clock.now()
        while not self.inherited:
            self._work()
            if self._deadlines or self._inbox:
                busy = _clock.now()
            elif self.closed or _clock.now() > busy + _LINGER:
                return
            self._poll()

    def _work(self) -> None:
        """Calls the submitted functions, and on_tick if that is due."""
        if not self._bell:
            self._make_bell()
        for _ in range(len(self._inbox)):
            self._call(self._inbox.popleft())
        if not self._tick <= _clock.now() < self._tick + TICK:
            self._tick = _clock.now()
            self._call(self._on_tick)

    def _poll(self) -> None:
        """Waits for descriptors, and runs the tasks whose wait has ended."""
        first = min(self._deadlines.values(), default=FOREVER)
        timeout = 0 if self._inbox else min(first - _clock.now(), TICK)
        selected = self._selector.select(timeout)
        if self.inherited:
            return
        ready = []
        for key, _ in selected:
            if key.data:
                ready.append(key.data)
            elif self._bell:
                self._bell[0].recv(4096)
        now = _clock.now()
        if min(self._deadlines.values(), default=FOREVER) <= now:
            ready += [task for task, deadline in self._deadlines.items() if deadline <= now]
        # One of these tasks can cancel another, which then has another wait or none.
        for task, wait in [(task, task.wait) for task in ready]:
            self._resume(task, wait)

    def _make_bell(self) -> None:
        """Creates the sockets that wake the thread. Without free descriptors, the next tick does that instead."""
        with contextlib.suppress(OSError):
            receiver, sender = (Socket(end.family, end.type, end.proto, end.detach()) for end in socket.socketpair())
            sender.setblocking(False)
            self._selector.register(receiver.fileno(), selectors.EVENT_READ)
            self._bell = receiver, sender

    def _call(self, function: Callable[[], object]) -> None:
        try:
            function()
        except Exception as error:
            log.error("a background step has failed", cause=error)


class Scope:
    """The tasks that work for one object, and that its end cancels."""

    def __init__(self, engine: Engine, parent: "Scope | None" = None) -> None:
        self.reason: Error | None = None
        self._engine = engine
        self._parent = parent
        self._tasks: set[Task[Any]] = set()

    def check(self) -> None:
        """Raises the reason if the scope has ended. Any thread may call this."""
        if reason := self.reason:
            raise type(reason)(*reason.args)

    def join(self) -> None:
        """Adds the current task for the rest of its life, or raises the reason if the scope has ended."""
        task = self._engine.task
        assert task
        if self._parent:
            self._parent.join()
        self.check()
        self._tasks.add(task)
        task.done.listeners[lambda: self._tasks.discard(task)] = None

    def cancel(self, reason: Error) -> None:
        """Cancels the tasks, and keeps further ones out."""
        self.reason = reason = self.reason or reason
        for task in list(self._tasks):
            self._engine.cancel(task, type(reason)(*reason.args))

    async def end(self, reason: Error) -> None:
        """Cancels the tasks, and waits until they have cleaned up."""
        self.cancel(reason)
        for task in list(self._tasks):
            await task.done.until()


class Turns:
    """Lets a number of tasks run at once, in the order of their arrival."""

    def __init__(self, count: int) -> None:
        self._free = count
        self._waiting: OrderedDict[Flag, None] = OrderedDict()

    async def take(self, deadline: float) -> bool:
        """Reports whether the task has got a turn in time. It must then call give."""
        if self._free:
            self._free -= 1
            return True
        turn = Flag()
        self._waiting[turn] = None
        try:
            return await turn.until(deadline)
        except Interrupted:
            if turn.is_set():
                self.give()
            raise
        finally:
            self._waiting.pop(turn, None)

    def give(self) -> None:
        """Ends a turn."""
        if self._waiting:
            self._waiting.popitem(last=False)[0].set()
        else:
            self._free += 1
