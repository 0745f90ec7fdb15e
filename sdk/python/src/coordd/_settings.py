"""Endpoints and credentials, from arguments and from the variables of the CLI."""

import os
import ssl
import threading
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import urlsplit

from . import _clock
from ._log import log
from ._waits import Flag, NoThread, start_once

File = str | os.PathLike[str]

_RELOAD_INTERVAL = 1.0

# Calls wait for a reload until this long after its start, and then use the former certificates.
_RELOAD_TIME = 0.5


def variable(name: str) -> str:
    """Returns the value of a variable of the CLI."""
    return os.environ.get(f"COORDD_{name}") or os.environ.get(f"ETCDCTL_{name}", "")


class Certificates:
    """The files for TLS, which may be renewed while the program runs."""

    def __init__(self, folder: File | None, cacert: File | None, cert: File | None, key: File | None) -> None:
        if not folder:
            folder = variable("CREDENTIALS")
            cacert = cacert or variable("CACERT")
            cert = cert or variable("CERT")
            key = key or variable("KEY")
        self._cacert = _locate(cacert, folder, "ca.pem")
        self._cert = _locate(cert, folder, "cert.pem")
        self._key = _locate(key, folder, "key.pem")
        if bool(self._cert) != bool(self._key):
            raise ValueError("a client certificate needs both cert and key (COORDD_CERT and COORDD_KEY)")
        self.files = [file for file in (self._cacert, self._cert, self._key) if file]
        self._contents: list[bytes] | None = None
        self.checked = _clock.now()
        self._problem = ""
        try:
            self._load()
        except OSError as error:
            raise ValueError(f"cannot use {', '.join(self.files)}: {error}") from error

    def reload(self) -> None:
        """Updates the context, or keeps the former one while the files are being replaced. It can block."""
        try:
            self._load()
            self._problem = ""
        except OSError as error:
            # This is the exception of a signal handler.
            if error.errno is None:
                raise
            if str(error) != self._problem:
                log.warning("keeping the former certificates: cannot use %s: %s", ", ".join(self.files), error)
            self._problem = str(error)

    def _load(self) -> None:
        contents = [Path(file).read_bytes() for file in self.files]
        if contents == self._contents:
            return
        context = ssl.create_default_context(cafile=self._cacert or None)
        # Python's defaults have changed in 3.13. With these flags, all versions accept the same CAs as the CLI.
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        context.set_alpn_protocols(["http/1.1"])
        if self._cert:
            # Without a password, OpenSSL would ask the terminal for that of an encrypted key.
            context.load_cert_chain(self._cert, self._key, password="")
        self.context = context
        self._contents = contents


class Reloader:
    """Keeps certificates current in one process. A file can stall, so one reload at a time runs in its own thread."""

    def __init__(self, certificates: Certificates) -> None:
        self._certificates = certificates
        self._running = threading.Lock()
        self._reloaded = Flag()
        self._deadline = 0.0

    async def context(self) -> ssl.SSLContext:
        """Returns the context for the present files, or for the former ones if the reload is slow."""
        reloaded = self._reloaded
        if _clock.now() >= self._certificates.checked + _RELOAD_INTERVAL:
            if not self._running.locked():
                self._deadline = _clock.after(_RELOAD_TIME)
            try:
                start_once(self._running, "certificates", self._reload)
            except NoThread:
                if self._running.acquire(blocking=False):
                    self._reload()
            if _clock.now() < self._deadline:
                await reloaded.until(self._deadline)
        return self._certificates.context

    def _reload(self) -> None:
        try:
            self._certificates.reload()
        finally:
            self._certificates.checked = _clock.now()
            reloaded = self._reloaded
            self._reloaded = Flag()
            self._running.release()
            reloaded.set()


def _locate(file: File | None, folder: File, name: str) -> str:
    """Returns an absolute path, because a daemon may change its directory. It is empty if there is no such file."""
    if file:
        return os.path.abspath(file)
    return os.path.abspath(os.path.join(folder, name)) if folder else ""


@dataclass(frozen=True)
class Settings:
    """The checked settings of a client."""

    urls: list[str]
    certificates: Certificates
    timeout: float
    user: str
    password: str = field(repr=False)
    token: str = field(repr=False)


def resolve(
    endpoints: str | Sequence[str] | None,
    certificates: Certificates,
    user: str | None,
    password: str | None,
    timeout: float,
) -> Settings:
    """Completes the arguments of a client from the variables, and checks them."""
    if not isinstance(timeout, int | float) or not 0 < timeout <= 300:
        raise ValueError("timeout must be above 0 and at most 300 s, because the cluster forgets idempotency keys")
    user = user or variable("USER")
    if password is None and ":" in user:
        user, _, password = user.partition(":")
    password = password or variable("PASSWORD")
    if user and not password:
        raise ValueError(f"the user {user} has no password: pass password, or set COORDD_PASSWORD")
    token = "" if user else variable("AUTH_JWT_TOKEN")
    tls = bool(certificates.files)
    if variable("SECRET_FILE") and not tls and not user:
        raise ValueError(
            "COORDD_SECRET_FILE is only for members and the CLI: "
            'create a folder with "coordd credentials", and set COORDD_CREDENTIALS to it'
        )
    return Settings(
        urls=[_url(endpoint, tls, bool(user or token)) for endpoint in _endpoints(endpoints)],
        certificates=certificates,
        timeout=timeout,
        user=user,
        password=password,
        token=token,
    )


def _endpoints(endpoints: str | Sequence[str] | None) -> list[str]:
    if endpoints is None:
        if variable("DISCOVERY_SRV") and not variable("ENDPOINTS"):
            raise ValueError("this client does not read the SRV records of COORDD_DISCOVERY_SRV: set COORDD_ENDPOINTS")
        endpoints = variable("ENDPOINTS") or "127.0.0.1:2379"
    if isinstance(endpoints, str):
        endpoints = endpoints.split(",")
    endpoints = list(endpoints)
    if not all(isinstance(endpoint, str) for endpoint in endpoints):
        raise TypeError('endpoints must be strings, as in ["10.0.0.1:2379"]')
    found = [endpoint.strip().rstrip("/") for endpoint in endpoints if endpoint.strip()]
    if not found:
        raise ValueError("the list of endpoints is empty: name all members, as in 10.0.0.1:2379")
    return found


def _url(endpoint: str, tls: bool, login: bool) -> str:
    """Returns the URL of a member. Only an explicit http:// lets a password travel unencrypted."""
    bare = "://" not in endpoint
    if "@" in endpoint:
        raise ValueError("an endpoint cannot contain a login: pass user and password")
    if bare and login and not tls:
        raise ValueError(f"write https://{endpoint}, or http://{endpoint} to send the login unencrypted")
    url = f"{'https' if tls else 'http'}://{endpoint}" if bare else endpoint
    try:
        parts = urlsplit(url)
        valid = parts.scheme in ("http", "https") and parts.hostname and (parts.port or not bare)
    except ValueError:
        valid = False
    if not valid:
        raise ValueError(f"the endpoint {endpoint!r} is invalid: write HOST:PORT, or a URL with http:// or https://")
    if tls and parts.scheme == "http":
        raise ValueError(f"{endpoint} is unencrypted, but there are files for TLS: write https://")
    return url
