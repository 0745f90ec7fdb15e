"""Calls of the cluster: failover, logins and safe retries.

A call consists of attempts. All calls of a client use one endpoint until an attempt fails there. A cancelled attempt
has not failed. Only its time without an answer counts, so that a program which always cancels before the timeout still
leaves a frozen member.

All attempts of a write have the same idempotency key. Once an attempt may have reached a member, only a result settles
the outcome. A later refusal does not, because the earlier attempt may still be applied.

Calls run on any thread. What they share are only hints, such as the endpoint in use, and each changes in one step.
"""

import itertools
import os
import random
import weakref
from collections.abc import Awaitable, Callable
from typing import Any, TypeVar

from . import _clock
from ._engine import Engine, Scope, Task, Turns
from ._errors import (
    AUTH_IS_OFF,
    NEEDS_LOGIN,
    AuthenticationFailed,
    Closed,
    Distrusted,
    Error,
    Failure,
    Misfit,
    NotSent,
    Refused,
    Silence,
    Unavailable,
    UnknownOutcome,
)
from ._http import MAX_IDLE, MAX_RESPONSE, Message, Pool, Request, encode
from ._log import log
from ._net import Connection
from ._settings import Settings
from ._waits import Flag, Job, Wait

T = TypeVar("T")

# An attempt gets the URL of an endpoint, the headers and a timeout.
Attempt = Callable[[str, dict[str, str], float], Awaitable[T]]

ATTEMPT_TIMEOUT = 2.0

MAX_CLEANUPS = 16

# All members may reject new credentials for this time, because they may not know them yet.
_TLS_PATIENCE = 2.0

# With this header, a member that is cut off fails at once, and ends its watches.
_HEADERS = {"Grpc-Metadata-Hasleader": "true"}


class Caller:
    """The access of one process to a cluster."""

    def __init__(self, settings: Settings, engine: Engine) -> None:
        self.settings = settings
        self.engine = engine
        self.closed = False
        # Closing the client cancels the tasks of this scope, waits for the cleanups, and closes the streams.
        self.scope = Scope(engine)
        self.cleanups: set[Task[Any]] = set()
        self.streams: weakref.WeakSet[Connection] = weakref.WeakSet()
        self.pool = Pool(settings.urls, settings.certificates)
        # Without these bounds, a burst of calls would take the descriptors and the CPU time that renewals need.
        self.turns = Turns(MAX_IDLE)
        self._cleanup_turns = Turns(MAX_CLEANUPS)
        self._closing = Flag()
        self._urls = list(dict.fromkeys(settings.urls))
        self._current = self._urls[0]
        self._tokens: dict[str, str] = {}
        self._cluster = ""
        self._answered = 0.0
        # This is the last failure of each endpoint, until the endpoint works again.
        self._failures: dict[str, str] = {}
        # These are the seconds that cancelled attempts have waited since an endpoint's last answer, and their end.
        self._silences: dict[str, tuple[float, float]] = {}

    @property
    def inherited(self) -> bool:
        """Reports whether this is a copy in a forked child, which must not touch the connections."""
        return self.engine.inherited

    def check_open(self) -> None:
        """Raises Closed if the caller must not be used."""
        self.engine.process.check()
        if self.closed:
            raise Closed("the client is closed")

    def close(self) -> None:
        """Ends all calls before their next attempt, except for those that clean up."""
        self.closed = True
        self._closing.set()
        self.pool.close()

    def shield(self, job: Job[T]) -> Task[T]:
        """Starts a cleanup in the engine. Nothing cancels it, and closing the client waits for it."""
        task = self.engine.spawn(job)
        if not task.done.is_set():
            self.cleanups.add(task)
            task.done.listeners[lambda: self.cleanups.discard(task)] = None
        return task

    async def pause(self, seconds: float) -> None:
        """Waits for about that time, and raises Closed if the client is closed."""
        await self._closing.until(_clock.after(seconds * random.uniform(0.5, 1)))
        self.check_open()

    def explain(self, problem: str) -> str:
        """Adds the last failures to a message."""
        return problem + "".join(f"\n  {url}: {text}" for url, text in self._failures.copy().items())

    def avoid(self, url: str, why: str) -> None:
        """Moves on to the next endpoint, unless another call has done so."""
        log.debug("%s has failed: %s", url, why)
        self._failures[url] = why
        self._silences.pop(url, None)
        self.pool.drop(url)
        if self._current == url:
            self._current = self._urls[(self._urls.index(url) + 1) % len(self._urls)]

    def post(self, path: str, *requests: Message, limit: int = MAX_RESPONSE) -> Attempt[list[Message]]:
        """Returns an attempt that sends requests in one body. Only a stream takes more than one."""
        body = b"\n".join(map(encode, requests))
        return self.send(Request("POST", "/v3/" + path, body, limit), len(requests))

    def send(self, request: Request, count: int = 1) -> Attempt[list[Message]]:
        """Returns an attempt whose response has count messages."""

        async def attempt(url: str, headers: dict[str, str], timeout: float) -> list[Message]:
            responses = await self.pool.send(url, request, headers, timeout)
            if len(responses) != count:
                raise Failure("the response is incomplete")
            self._note_cluster(url, responses[0]["header"].get("cluster_id", self._cluster))
            return responses

        return attempt

    async def call(self, path: str, request: Message, patience: float | None = None) -> Message:
        """Makes a call that is harmless if it runs twice."""
        return (await self.retry_in_turn(self.post(path, request), patience))[0]

    async def write(self, path: str, request: Message, patience: float | None = None) -> Message:
        """Makes a call that runs at most once."""
        post = self.post(path, request)
        once = {"Idempotency-Key": os.urandom(16).hex()}
        doubtful = False

        async def attempt(url: str, headers: dict[str, str], timeout: float) -> Message:
            nonlocal doubtful
            try:
                return (await post(url, headers | once, timeout))[0]
            except Failure as failure:
                doubtful = doubtful or not isinstance(failure, NotSent)
                raise

        try:
            return await self.retry_in_turn(attempt, patience)
        except Error as error:
            if doubtful:
                raise UnknownOutcome(f"the write may or may not have been applied: {error}") from error
            raise

    async def poll(self, path: str, request: Message, timeout: float) -> Message | None:
        """Makes one attempt of a call that waits at the member. It returns None if the call must be repeated."""
        self.check_open()
        url = self._current
        try:
            return (await self._as_user(self.post(path, request), url, timeout))[0]
        except Silence:
            return None
        except Failure as failure:
            self.avoid(url, str(failure))
        await self.pause(0.2)
        return None

    async def retry_in_turn(self, attempt: Attempt[T], patience: float | None = None, cleanup: bool = False) -> T:
        """Works like retry, but waits while the engine runs many other calls. Cleanups wait only for each other."""
        if not self.engine.current():
            # The number of threads already bounds that of the calls.
            return await self.retry(attempt, patience, cleanup=cleanup)
        if not cleanup:
            self.check_open()
        patience = patience or self.settings.timeout
        deadline = _clock.after(patience)
        turns = self._cleanup_turns if cleanup else self.turns
        if not await turns.take(deadline):
            raise Unavailable(f"the call has waited {patience:.3g} s for earlier calls of its client, and was not sent")
        try:
            # A late write gets one whole attempt, or its outcome would be unknown in a healthy cluster.
            left = max(deadline - _clock.now(), min(patience, ATTEMPT_TIMEOUT))
            return await self.retry(attempt, left, cleanup=cleanup)
        finally:
            turns.give()

    async def retry(
        self,
        attempt: Attempt[T],
        patience: float | None = None,
        timeout: float = ATTEMPT_TIMEOUT,
        cleanup: bool = False,
    ) -> T:
        """Makes attempts for patience seconds, the first ones with that timeout. A cleanup also runs after close."""
        patience = patience or self.settings.timeout
        start = _clock.now()
        misfits: dict[str, Failure] = {}
        slow = 0
        least = 0.0
        for count in itertools.count(1):
            if not cleanup or self.inherited:
                self.check_open()
            began = _clock.now()
            left = start + patience - began
            if left <= 0:
                break
            url = self._current
            # After two slow attempts, the request itself may need more time.
            allowed = max(min(timeout * 2 ** (slow // 2), left), least)
            try:
                return await self._as_user(attempt, url, allowed)
            except Failure as failure:
                # While members answer with errors, the last attempt needs time for its answer, too. Otherwise its
                # silence would hide the reason, and would leave a refused write in doubt.
                least = min(timeout, patience) / 2 if _clock.now() - began < allowed / 2 else 0
                if isinstance(failure, Misfit):
                    misfits[url] = failure
                # A rejected certificate sometimes looks like a broken connection, which says less.
                self.avoid(url, str(misfits.get(url, failure)))
            except Error:
                self._silences.pop(url, None)
                raise
            except BaseException:
                self._note_silence(url, began)
                raise
            if _clock.now() - began >= timeout:
                slow += 1
            distrusted = any(isinstance(misfit, Distrusted) for misfit in misfits.values())
            if len(misfits) == len(self._urls) and (not distrusted or _clock.now() >= start + _TLS_PATIENCE):
                break
            if count % len(self._urls) == 0:
                await Wait(_clock.after(min(0.02 * count, 0.4) * random.uniform(0.5, 1)))
        if len(misfits) < len(self._urls):
            raise Unavailable(self.explain(f"no member has served the call within {patience:.3g} s"))
        if distrusted:
            advice = "pass credentials=, or cacert=, cert= and key=, and check that the files are current"
            raise AuthenticationFailed(self.explain(f"TLS fails with all members: {advice}"))
        raise Refused(self.explain("no endpoint accepts the call"))

    def _note_silence(self, url: str, began: float) -> None:
        """Counts the time for which a cancelled attempt has waited, unless it is counted already."""
        now = _clock.now()
        seconds, counted = self._silences.get(url, (0, self._answered))
        seconds += now - max(began, counted)
        self._silences[url] = seconds, now
        if seconds >= ATTEMPT_TIMEOUT and not self.inherited:
            self.avoid(url, f"no response to cancelled calls for {seconds:.3g} s")

    async def _as_user(self, attempt: Attempt[T], url: str, timeout: float) -> T:
        """Makes an attempt with the token for an endpoint, and logs in there if necessary."""
        token = self._tokens.get(url) if self.settings.user else self.settings.token
        fresh = token is None
        if token is None:
            token = self._tokens[url] = await self._login(url, timeout)
        try:
            result = await attempt(url, _HEADERS | {"Authorization": token} if token else _HEADERS, timeout)
        except AuthenticationFailed as error:
            if not self.settings.user or not str(error).endswith(NEEDS_LOGIN):
                advice = "check COORDD_CREDENTIALS, or COORDD_USER and COORDD_PASSWORD"
                raise AuthenticationFailed(f"{error}: {advice}") from None
            self._tokens.pop(url, None)
            if fresh:
                raise NotSent(str(error)) from error
            return await self._as_user(attempt, url, timeout)
        self._failures.pop(url, None)
        self._silences.pop(url, None)
        self._answered = _clock.now()
        return result

    async def _login(self, url: str, timeout: float) -> str:
        """Returns a new token, which is empty if authentication is off."""
        post = self.post("auth/authenticate", {"name": self.settings.user, "password": self.settings.password})
        try:
            return str((await post(url, _HEADERS, timeout))[0]["token"])
        except Refused as error:
            if str(error).endswith(AUTH_IS_OFF):
                return ""
            raise type(error)(f"cannot log in as {self.settings.user}: {error}", error.reason) from None

    def _note_cluster(self, url: str, cluster: str) -> None:
        if self._cluster and cluster != self._cluster:
            log.warning(
                "%s belongs to another cluster than the last response: unless the cluster was restored, "
                "correct the endpoints, because a lock can have a holder in each cluster",
                url,
            )
        self._cluster = cluster
