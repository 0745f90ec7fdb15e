"""Cancels the body of an async with statement, and tells that cancellation from others.

asyncio.timeout compares Task.cancelling with its value at the start of the block. That is not enough: before Python
3.13, a TaskGroup with a failed job leaves the count raised, and so does any code that swallows a cancellation. A count
that was already raised when the lock was lost therefore proves nothing. In that case, the CancelledError decides: it
carries the message of the cancellation that has begun to unwind the block.
"""

import asyncio


class _Message(str):
    """The message of a block's cancellation. It is settled when that block has ended."""

    settled = False


class Block:
    """The body of one async with statement. All methods run in its event loop."""

    def __init__(self) -> None:
        task = asyncio.current_task()
        if task is None:
            raise RuntimeError("a lock of AsyncClient must be used in a task")
        self._task = task
        self._message = _Message("the lock is lost")
        self._inside = False
        self._lost = False
        # These are the task's counts of cancellations at the start of the block, and just before that of this block.
        self._at_start = 0
        self._at_loss: int | None = None

    def enter(self) -> None:
        """Begins the block."""
        self._inside = True
        self._at_start = self._task.cancelling()
        if self._lost:
            self.interrupt()

    def interrupt(self) -> None:
        """Cancels the block at its next await, after the task has received any earlier cancellation."""
        self._lost = True
        self._task.get_loop().call_soon(self._cancel, self._task.cancelling())

    def leave(self, error: BaseException | None) -> bool:
        """Ends the block, and reports whether it has ended with a cancellation that does not come from outside."""
        self._inside = False
        others = self._task.cancelling() if self._at_loss is None else self._task.uncancel()
        own = self._at_loss is not None and others <= self._at_loss and _first_message(error) is self._message
        self._message.settled = True
        return isinstance(error, asyncio.CancelledError) and (own or others <= self._at_start)

    def _cancel(self, count: int) -> None:
        if not self._inside or self._at_loss is not None:
            return
        if self._task.cancelling() > count:
            self.interrupt()
        else:
            self._at_loss = self._task.cancelling()
            self._task.cancel(self._message)


def _first_message(error: BaseException | None) -> object:
    """Returns the message of the oldest cancellation that an error continues, except those of inner blocks."""
    oldest = None
    while isinstance(error, asyncio.CancelledError):
        message = error.args[0] if error.args else None
        if not (isinstance(message, _Message) and message.settled):
            oldest = message
        error = error.__context__
    return oldest
