"""The program's callbacks."""

import inspect
from collections.abc import Callable
from typing import Any


def check_callback(name: str, callback: Callable[[Any], object] | None) -> None:
    """Raises TypeError if a function takes no single argument, which would otherwise show only in an emergency."""
    if callback is None:
        return
    try:
        inspect.signature(callback, follow_wrapped=False).bind(None)
    except TypeError:
        raise TypeError(f"{name} must be a function with one argument, as in lambda _: event.set()") from None
    except ValueError:
        # Some built-in functions have no signature.
        pass
