"""A lock and an election for Python 3.10 or later, without other packages.

Start a cluster with "coordd cluster", and run "python3 lock.py" in two terminals. One process works, and the other
takes over when that one ends. To use the lock in your program, copy and import this file. docs/locks.md explains it.
"""

import base64
import contextlib
import json
import os
import signal
import socket
import sys
import threading
import time
import urllib.error
import urllib.request
import uuid
from collections.abc import Callable
from http.client import HTTPException
from typing import Any

ENDPOINTS = (os.environ.get("COORDD_ENDPOINTS") or "127.0.0.1:2379").split(",")
TTL = int(os.environ.get("TTL") or 10)  # a dead holder keeps the lock for this number of seconds
_first = 0  # index of the endpoint that has answered last


class Refused(Exception):
    """An error that a member has answered with. The request must not be repeated."""

    def __init__(self, answer: dict[str, Any]) -> None:
        super().__init__(answer.get("message"))
        self.reason = answer.get("reason")


class Lost(Exception):
    """The lock is lost or released."""


def encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def call(path: str, request: dict[str, Any]) -> Any:
    """Calls the API. It tries one member after another, for about the TTL."""
    global _first
    headers = {"Idempotency-Key": str(uuid.uuid4())}  # a write runs only once, even if it is sent again
    index, end = _first, time.monotonic() + TTL
    while True:
        url = f"{'' if '://' in ENDPOINTS[index] else 'http://'}{ENDPOINTS[index]}/v3/{path}"
        post = urllib.request.Request(url, json.dumps(request).encode(), headers)
        try:
            with urllib.request.urlopen(post, timeout=min(2, TTL / 4)) as response:
                _first = index
                return json.load(response)
        except (OSError, HTTPException) as error:
            if isinstance(error, urllib.error.HTTPError) and error.code < 500:
                refused = Refused(json.load(error))
                if error.code != 429 or refused.reason == "no_space":  # an overload passes
                    raise refused from None
            index = (index + 1) % len(ENDPOINTS)
            if time.monotonic() >= end:
                raise TimeoutError(f"no answer from {', '.join(ENDPOINTS)}") from error
        time.sleep(0.1)


class Lock:
    """A lock for one with statement. With a value, it is an election, and others can read the value with leader.

    Another thread may call on_lost. It must stop the work at once, because the next holder is about to start.
    """

    def __init__(self, name: str, on_lost: Callable[[Exception], None], value: str = "") -> None:
        self.token = 0  # the fencing token, which grows with each holder
        self._name, self._on_lost, self._value = name, on_lost, encode(value)
        self._ended, self._once, self._used = threading.Event(), threading.Lock(), threading.Lock()

    def __enter__(self) -> "Lock":
        """Waits for the lock."""
        if not self._used.acquire(blocking=False):
            raise RuntimeError(f"this Lock of {self._name} was used before: create one for each with statement")
        self._sent = time.monotonic()  # of the last request that has renewed the lease
        self._lease = call("lease/grant", {"TTL": TTL, "name": f"{socket.gethostname()} python[{os.getpid()}]"})["ID"]
        self._key = encode(f"{self._name}/{int(self._lease):x}")
        for job in self._renew, self._watch_deadline:
            threading.Thread(target=job, daemon=True).start()
        candidate = {"lease": self._lease, "value": self._value}
        try:
            call("kv/put", {"key": self._key, **candidate})  # keeps the place in the queue between the calls below
            while not self.token:
                with contextlib.suppress(TimeoutError):
                    won = call("election/campaign", {"name": encode(self._name), **candidate})
                    self.check()
                    self.token = int(won["leader"]["rev"])
                self.check()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        """Gives the lock to the next waiter."""
        self._once.acquire(blocking=False)  # this is no loss
        self._ended.set()
        with contextlib.suppress(Refused, TimeoutError):  # otherwise the lease expires
            call("lease/revoke", {"ID": self._lease})

    def check(self) -> None:
        """Raises Lost if the lock may be lost."""
        if self._left() <= 0:
            self._lose(Lost("no member has renewed the lease in time"))
        if self._once.locked():
            raise Lost(f"{self._name} is not held")

    def put(self, key: str, value: str) -> None:
        """Writes a key, and raises Lost instead if the lock is lost."""
        self._fenced([{"request_put": {"key": encode(key), "value": encode(value)}}])

    def _fenced(self, operations: list[dict[str, Any]]) -> None:
        self.check()
        holds = {"key": self._key, "target": "CREATE", "create_revision": self.token}
        if not call("kv/txn", {"compare": [holds], "success": operations}).get("succeeded"):
            self._lose(Lost("the key of the lock is gone"))
        self.check()

    def _left(self) -> float:
        """Returns the time until the deadline. The lease lives for the TTL after its request was sent."""
        return self._sent + TTL * 7 / 8 - time.monotonic()

    def _watch_deadline(self) -> None:
        """Notices the deadline without a member, which may be frozen."""
        with contextlib.suppress(Lost):
            while not self._ended.wait(self._left()):
                self.check()

    def _renew(self) -> None:
        try:
            while not self._ended.wait(self._sent + TTL / 4 - time.monotonic()):
                sent = time.monotonic()
                if "TTL" not in call("lease/keepalive", {"ID": self._lease}).get("result", {}):
                    raise Lost("the lease has ended")
                self._sent = sent
                if self.token:  # somebody may have deleted the key; without a read, a member could use old data
                    self._fenced([{"request_range": {"key": self._key}}])
        except Exception as error:
            self._lose(error)

    def _lose(self, error: Exception) -> None:
        if self._once.acquire(blocking=False):
            self._ended.set()
            if self.token:
                self._on_lost(error)


def leader(name: str) -> str | None:
    """Returns the value of the leader of an election, or None if nobody leads."""
    try:
        return base64.b64decode(call("election/leader", {"name": encode(name)})["kv"].get("value", "")).decode()
    except Refused as error:
        if error.reason == "election_no_leader":
            return None
        raise


def stop(error: Exception) -> None:
    print("lost the lock:", error, file=sys.stderr)
    os._exit(1)  # unlike sys.exit, it ends all threads


def main(name: str) -> None:
    print("leader:", leader(name) or "nobody")
    with Lock(name, stop, f"{socket.gethostname()}:{os.getpid()}") as held:
        print("working with token", held.token)
        while True:
            held.put(f"results/{name}", f"token {held.token}")
            time.sleep(1)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # releases the lock, as ^C does
    with contextlib.suppress(KeyboardInterrupt):
        main(sys.argv[1] if len(sys.argv) > 1 else "jobs/report")
