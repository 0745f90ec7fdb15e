"""The log, and the threads that keep the program's code off an engine."""

import contextlib
import functools
import logging
import queue
import threading
from collections.abc import Callable

from . import _clock
from ._waits import Flag, start_thread

MAX_RECORDS = 1000

# A call's result waits this long for the records that the call has logged.
_FLUSH_TIME = 0.5


def _escape(record: logging.LogRecord) -> bool:
    """Escapes the control characters of a message, so that a name in it cannot forge a line of the log."""
    # If an argument cannot be formatted, the handler reports that.
    with contextlib.suppress(Exception):
        if not (message := record.getMessage()).isprintable():
            record.msg, record.args = "".join(c if c.isprintable() else repr(c)[1:-1] for c in message), ()
    return True


_logger = logging.getLogger("coordd")
_logger.addFilter(_escape)


class Worker:
    """Calls functions in order, in a daemon thread that starts with the first one. Only an engine uses it."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._work: queue.SimpleQueue[tuple[Callable[[], object], Flag] | None] = queue.SimpleQueue()
        self._started = False

    def __len__(self) -> int:
        return self._work.qsize()

    def do(self, function: Callable[[], object]) -> Flag:
        """Returns a flag that is set after the call. If no thread can start, it makes the call itself."""
        done = Flag()
        try:
            if not self._started:
                start_thread(self._name, self._serve)
                self._started = True
        except RuntimeError:
            function()
            done.set()
        else:
            self._work.put((function, done))
        return done

    def close(self) -> None:
        """Ends the thread after its remaining calls."""
        self._work.put(None)

    def _serve(self) -> None:
        while work := self._work.get():
            function, done = work
            try:
                # Under gevent, this loop survives a fork. For the child, the flags of the parent's calls are set.
                if not done.is_set():
                    function()
            finally:
                done.set()


class Log(threading.local):
    """The logger coordd. A handler can block, so an engine passes its records to a worker, or drops them."""

    worker: Worker | None = None
    # This flag is set when the last record of this thread is written. It is worth waiting for until the deadline.
    written: Flag | None = None
    deadline = 0.0

    def debug(self, text: str, *args: object) -> None:
        self._write(logging.DEBUG, text, args)

    def info(self, text: str, *args: object) -> None:
        self._write(logging.INFO, text, args)

    def warning(self, text: str, *args: object) -> None:
        self._write(logging.WARNING, text, args)

    def error(self, text: str, *args: object, cause: BaseException | None = None) -> None:
        self._write(logging.ERROR, text, args, cause)

    def _write(self, level: int, text: str, args: tuple[object, ...], cause: BaseException | None = None) -> None:
        if level < _logger.getEffectiveLevel():
            return
        write = functools.partial(_logger.log, level, text, *args, exc_info=cause)
        if self.worker is None:
            write()
        elif len(self.worker) < MAX_RECORDS:
            self.written = self.worker.do(write)
            self.deadline = _clock.now() + _FLUSH_TIME


log = Log()
