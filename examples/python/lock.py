"""A lock and an election for Python 3.10 or later, without other packages.

Start a cluster with "coordd cluster", and run "python3 lock.py" in two terminals. One process works, and the other
takes over when that one ends. To use the lock in your program, copy and import this file. docs/locks.md explains it.
It reads these variables:

    COORDD_ENDPOINTS                        addresses of all members, separated by commas
    COORDD_CREDENTIALS                      folder of "coordd credentials", which may be renewed at any time
    COORDD_CACERT, COORDD_CERT, COORDD_KEY  PEM files instead of those in that folder
    COORDD_USER, COORDD_PASSWORD            login with a password; COORDD_USER may also be name:password
"""

import base64
import contextlib
import json
import logging
import os
import signal
import socket
import ssl
import sys
import threading
import time
import urllib.error
import urllib.request
import uuid
from collections.abc import Callable
from http.client import HTTPException
from pathlib import Path
from typing import Any

ENDPOINTS = (os.environ.get("COORDD_ENDPOINTS") or "127.0.0.1:2379").split(",")
TTL = int(os.environ.get("TTL") or 10)  # a dead holder keeps the lock for this number of seconds
CREDENTIALS, CACERT, CERT, KEY, USER, PASSWORD = (
    os.environ.get(f"COORDD_{name}", "") for name in ("CREDENTIALS", "CACERT", "CERT", "KEY", "USER", "PASSWORD")
)
_TLS_PATIENCE = 2  # seconds for which all members may refuse TLS, because they may not know new credentials yet
_NEEDS_LOGIN = ("invalid auth token", "revision of auth store is old", "user name is empty")
_DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))  # ignores http_proxy

_first = 0  # index of the endpoint that has answered last
_tokens: dict[str, str] = {}  # by URL; empty if authentication is off
_failures: dict[str, str] = {}  # the last error of each URL and of the files, until they work again
_loaded: tuple[list[bytes], ssl.SSLContext] | None = None  # the last usable contents of the files for TLS


class Refused(Exception):
    """The cluster has refused a request or the credentials. The request must not be repeated."""

    def __init__(self, answer: dict[str, Any]) -> None:
        super().__init__(answer.get("message"))
        self.reason = answer.get("reason")


class Lost(Exception):
    """The lock is lost or released."""


def encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def _tls() -> ssl.SSLContext | None:
    """Returns the context for the present files, or for the former ones while they are being replaced."""
    global _loaded
    named = (CACERT, "ca.pem"), (CERT, "cert.pem"), (KEY, "key.pem")
    ca, cert, key = (file or CREDENTIALS and os.path.join(CREDENTIALS, name) for file, name in named)
    files = [file for file in (ca, cert, key) if file]
    if not files:
        return None
    if bool(cert) != bool(key):
        raise ValueError("set both COORDD_CERT and COORDD_KEY")
    try:
        contents = [Path(file).read_bytes() for file in files]
        if not _loaded or contents != _loaded[0]:
            context = ssl.create_default_context(cafile=ca or None)
            if cert:
                context.load_cert_chain(cert, key, password="")  # OpenSSL would ask the terminal
            _loaded = contents, context
        _failures.pop("files", None)
    except OSError as error:
        _failures["files"] = problem = f"cannot use {', '.join(files)}: {error}"
        if not _loaded:
            raise ValueError(problem) from None
    return _loaded[1]


def _url(endpoint: str, tls: bool) -> str:
    """Returns the URL of a member. Only an explicit http:// lets a password travel unencrypted."""
    endpoint = endpoint.strip().rstrip("/")
    if "://" not in endpoint:
        if USER and not tls:
            raise ValueError(f"write https://{endpoint}, or http://{endpoint} to send the password unencrypted")
        return f"{'https' if tls else 'http'}://{endpoint}"
    if tls and not endpoint.lower().startswith("https://"):
        raise ValueError(f"{endpoint} is unencrypted, but there are files for TLS: write https://")
    return endpoint


def _post(url: str, path: str, request: dict[str, Any], headers: dict[str, str]) -> Any:
    """Sends one request to one member. After an error other than Refused, it may be sent again."""
    post = urllib.request.Request(f"{url}/v3/{path}", json.dumps(request).encode())
    for name, value in headers.items():
        post.add_unredirected_header(name, value)  # a redirect must not get the token
    timeout = min(2, TTL / 4)
    try:
        if USER and post.type == "http":  # a proxy could read the password and the token
            response = _DIRECT.open(post, timeout=timeout)
        else:
            response = urllib.request.urlopen(post, timeout=timeout, context=_tls())
        with response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        status, text = error.code, error.read().decode(errors="replace")
    try:
        answer = json.loads(text)
        refused = Refused(answer if "message" in answer else answer["error"])  # a stream wraps its error
    except (ValueError, KeyError, TypeError, AttributeError):  # the answer of a proxy
        refused = Refused({"message": f"status {status}: {text[:200].strip()}"})
    if USER and str(refused).endswith(_NEEDS_LOGIN):
        _tokens.pop(url, None)
    elif status < 500 and (status != 429 or refused.reason == "no_space") or "authentication failed" in str(refused):
        raise refused
    raise HTTPException(str(refused))


def _login(url: str) -> dict[str, str]:
    """Returns the header with the token for a member, and logs in there if necessary."""
    token = _tokens.get(url)
    if USER and token is None:
        name, password = (USER, PASSWORD) if PASSWORD else USER.partition(":")[::2]
        try:
            token = _post(url, "auth/authenticate", {"name": name, "password": password}, {})["token"]
        except Refused as error:
            if not str(error).endswith("authentication is not enabled"):
                raise Refused({"message": f"{error}: check COORDD_USER and COORDD_PASSWORD"}) from None
            token = ""
        _tokens[url] = token
    return {"Authorization": token} if token else {}


def _explain(problem: str) -> str:
    """Adds the last failures to a message."""
    return problem + "".join(f"\n  {url}: {failure}" for url, failure in _failures.copy().items())


def call(path: str, request: dict[str, Any]) -> Any:
    """Calls the API. It tries one member after another, for about the TTL."""
    global _first
    tls = _tls() is not None
    urls = [_url(endpoint, tls) for endpoint in ENDPOINTS]
    headers = {"Idempotency-Key": str(uuid.uuid4())}  # a write runs only once, even if it is sent again
    index, start = _first, time.monotonic()
    distrusted: set[str] = set()  # the URLs with which TLS has failed
    while True:
        url = urls[index]
        try:
            answer = _post(url, path, request, headers | _login(url))
            _first = index
            _failures.pop(url, None)
            return answer
        except (OSError, HTTPException) as error:
            cause = error.reason if isinstance(error, urllib.error.URLError) else error
            if url not in distrusted:  # a refusal sometimes arrives as a broken connection
                _failures[url] = str(cause)
            if type(cause) in (ssl.SSLError, ssl.SSLCertVerificationError):  # not the end of a connection
                distrusted.add(url)
            if distrusted == set(urls) and time.monotonic() >= start + _TLS_PATIENCE:
                problem = "TLS fails with all members: check or renew the certificates (COORDD_CREDENTIALS)"
                raise Refused({"message": _explain(problem)}) from None
            if time.monotonic() >= start + TTL:
                raise TimeoutError(_explain(f"no answer from {', '.join(ENDPOINTS)}")) from error
        index = (index + 1) % len(urls)
        time.sleep(0.1)


class Lock:
    """A lock for one with statement. With a value, it is an election, and others can read the value with leader.

    Another thread may call on_lost. It must stop the work at once, because the next holder is about to start.
    """

    def __init__(self, name: str, on_lost: Callable[[Exception], None], value: str = "") -> None:
        self.token = 0  # the fencing token, which grows with each holder
        self._name, self._on_lost, self._value = name, on_lost, encode(value)
        self._ended, self._once, self._used = threading.Event(), threading.Lock(), threading.Lock()
        self._cause: Exception | None = None  # of the loss
        self._reported = b""  # the last key that was reported as data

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
                self._report_data()
                self.check()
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
            self._lose(Lost(_explain("no member has renewed the lease in time")))
        if self._once.locked():
            raise Lost(f"{self._name} is not held") from self._cause

    def put(self, key: str, value: str) -> None:
        """Writes a key, and raises Lost instead if the lock is lost."""
        self._fenced([{"request_put": {"key": encode(key), "value": encode(value)}}])

    def _report_data(self) -> None:
        """Logs a warning if the first key of the queue is no holder. The key of a holder ends with its lease."""
        with contextlib.suppress(Refused, TimeoutError):  # the campaign reports errors
            first = call("election/leader", {"name": encode(self._name)})["kv"]
            key, lease = base64.b64decode(first.get("key", "")), int(first.get("lease", 0))
            if key != self._reported and not (lease and key.endswith(b"/%x" % lease)):
                self._reported = key
                warning = "the key %r is data, but blocks the lock: use a name that has no keys below it"
                logging.getLogger(__name__).warning(warning, key.decode(errors="replace"))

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
                if self.token:  # somebody may have deleted the key; without a read, 0.9.0 could use old data
                    self._fenced([{"request_range": {"key": self._key}}])
        except Exception as error:
            self._lose(error)

    def _lose(self, error: Exception) -> None:
        if self._once.acquire(blocking=False):
            self._cause = error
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
            held.put(f"{name}.result", f"token {held.token}")
            time.sleep(1)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # releases the lock, as ^C does
    with contextlib.suppress(KeyboardInterrupt):
        main(sys.argv[1] if len(sys.argv) > 1 else "jobs/report")
