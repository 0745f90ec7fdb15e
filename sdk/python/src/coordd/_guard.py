"""Tells whether a with statement has ended, even if its __exit__ has never run.

A signal handler can raise its exception before the first line of __exit__, where no try helps. But a with statement
looks up that method before it calls __enter__, and keeps the only reference to the bound method until its end. So a
weak reference to the bound method lives just as long as the block.

An async with statement drops the method as soon as it has the method's coroutine, so the guard also refers to that.
"""

import functools
import threading
import types
import weakref
from collections.abc import Callable
from typing import Any, TypeVar, cast

F = TypeVar("F", bound=Callable[..., Any])

# A guard returns None after the end of its with statement.
Guard = Callable[[], object]


class _Statement:
    """One with statement. It is a Guard."""

    def __init__(self) -> None:
        self.method: Callable[[], functools.partial[Any] | None] = lambda: None
        self._coroutine: Guard | None = None

    def __call__(self) -> object:
        # In this order, another thread cannot miss both.
        if method := self.method():
            return method
        coroutine = self._coroutine
        return coroutine and coroutine()

    def leave(self, function: Callable[..., Any], /, *args: object, **more: object) -> object:
        """Calls __exit__ or __aexit__. A traceback keeps this frame, so the frame must not keep the coroutine."""
        results = []
        try:
            results.append(function(*args, **more))
            if isinstance(results[0], types.CoroutineType):
                self._coroutine = weakref.ref(results[0])
            return results.pop()
        except BaseException:
            results.clear()
            raise


class _Latest(threading.local):
    """The statement whose method this thread has looked up last."""

    statement: _Statement | None = None


_latest = _Latest()


class _Exit:
    def __init__(self, function: Callable[..., Any]) -> None:
        self._function = function

    def __get__(self, instance: object, owner: object = None) -> Callable[..., Any]:
        if instance is None:
            return self._function
        latest = _Statement()
        # The interpreter may take an ordinary bound method apart, and drop it, before the call.
        method = functools.partial(latest.leave, self._function, instance)
        latest.method = weakref.ref(method)
        _latest.statement = latest
        return method


def guarded(function: F) -> F:
    """Marks __exit__ or __aexit__ for statement."""
    return cast(F, _Exit(function))


def statement(manager: object) -> Guard | None:
    """Returns the guard of the with statement that is entering a context manager, or None for a direct call."""
    guard = _latest.statement
    _latest.statement = None
    return guard if guard and (method := guard.method()) and method.args[-1] is manager else None
