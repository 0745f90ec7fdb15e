"""The clock of all deadlines."""

import sys
import time


def now() -> float:
    """Returns monotonic seconds that include the time in which the machine was suspended.

    Leases keep expiring during that time, but time.monotonic stands still on Linux and macOS.
    """
    if sys.platform == "linux":
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    elif sys.platform == "darwin":
        return time.clock_gettime(time.CLOCK_MONOTONIC)
    else:
        return time.monotonic()


def after(timeout: float | None) -> float:
    """Returns the deadline for a timeout, of which None means no limit."""
    return float("inf") if timeout is None else now() + timeout
