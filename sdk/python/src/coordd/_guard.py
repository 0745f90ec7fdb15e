"""Tells whether a with statement has ended, even if its __exit__ has never run.

A signal handler can raise its exception before the first line of __exit__, where no try helps. But a with statement
looks up that method before it calls __enter__, and keeps the only reference to the bound method until its end. So a
weak reference to the bound method lives just as long as the block.
"""

import threading
import types
import weakref
from collections.abc import Callable
from typing import Any, TypeVar, cast

F = TypeVar("F", bound=Callable[..., Any])

# A guard returns None after the end of its with statement.
Guard = Callable[[], object]


class _Latest(threading.local):
    """The method that this thread has looked up last."""

    method: "weakref.ref[types.MethodType] | None" = None


_latest = _Latest()


class _Exit:
    def __init__(self, function: Callable[..., Any]) -> None:
        self._function = function

    def __get__(self, instance: object, owner: object = None) -> Callable[..., Any]:
        if instance is None:
            return self._function
        method = types.MethodType(self._function, instance)
        _latest.method = weakref.ref(method)
        return method


def guarded(function: F) -> F:
    """Marks __exit__ or __aexit__ for statement."""
    return cast(F, _Exit(function))


def statement(manager: object) -> Guard | None:
    """Returns the guard of the with statement that is entering a context manager, or None for a direct call."""
    guard = _latest.method
    _latest.method = None
    return guard if guard and getattr(guard(), "__self__", None) is manager else None
