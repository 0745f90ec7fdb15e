"""Real members for tests, and a relay that disturbs their connections."""

import contextlib
import itertools
import os
import signal
import socket
import subprocess
import threading
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
PROGRAM = os.environ.get("COORDD_BINARY") or str(ROOT / "bin/coordd")

# Each wait may take this long on a busy machine.
LIMIT = 90

# Each process has its own loopback address, and ports below those of outgoing connections. So a port stays free while
# its member restarts.
HOST = socket.inet_ntoa((127 << 24 | 1 << 23 | os.getpid()).to_bytes(4))
_ports = itertools.count(12000)

_KEPT = "COORDD_BINARY", "COORDD_VERIFY", "COORDD_TEST_SEED"


def address():
    """Returns an address at which nothing listens."""
    for port in _ports:
        with contextlib.suppress(OSError), socket.create_server((HOST, port)):
            return f"{HOST}:{port}"


def clear_variables():
    """Keeps the settings of the developer's own cluster out of the tests."""
    for name in list(os.environ):
        if name.startswith(("COORDD_", "ETCD")) and name not in _KEPT:
            del os.environ[name]
    os.environ["no_proxy"] = os.environ["NO_PROXY"] = "*"


def eventually(condition):
    """Waits until a function returns something true, and returns that."""
    deadline = time.monotonic() + LIMIT
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition has not become true"
        time.sleep(0.05)
    return result


def cli(*args, stdin=""):
    done = subprocess.run([PROGRAM, *map(str, args)], input=stdin, capture_output=True, text=True, timeout=2 * LIMIT)
    assert done.returncode == 0, done.stderr
    return done.stdout


class Member:
    def __init__(self, folder, scheme):
        self.folder = folder
        self.url = f"{scheme}://{address()}"
        self.peer = f"{scheme}://{address()}"
        self.flags = [
            f"--name={folder.name}",
            f"--data-dir={folder}",
            f"--listen-client-urls={self.url}",
            f"--advertise-client-urls={self.url}",
            f"--listen-peer-urls={self.peer}",
            f"--initial-advertise-peer-urls={self.peer}",
            "--unsafe-no-fsync",
            "--bcrypt-cost=4",
        ]

    def start(self):
        with open(f"{self.folder}.log", "a") as log:
            self.process = subprocess.Popen(["setpriv", "--pdeathsig=KILL", PROGRAM, *self.flags], stderr=log)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def freeze(self):
        self.process.send_signal(signal.SIGSTOP)
        os.waitpid(self.process.pid, os.WUNTRACED)

    def thaw(self):
        self.process.send_signal(signal.SIGCONT)


class Cluster:
    def __init__(self, folder, size=1, flags=(), secret=False):
        self.access = []
        if secret:
            cli("secret", "new", folder / "secret")
            self.access = [f"--secret-file={folder / 'secret'}"]
        self.members = [Member(folder / f"m{i}", "https" if secret else "http") for i in range(size)]
        self.urls = [m.url for m in self.members]
        initial = ",".join(f"{m.folder.name}={m.peer}" for m in self.members)
        for m in self.members:
            m.flags += [f"--initial-cluster={initial}", *self.access, *flags]
            m.start()
        self.cli("put", "ready", "yes")

    def cli(self, *args, stdin=""):
        return cli("--endpoints", ",".join(self.urls), f"--command-timeout={LIMIT}s", *self.access, *args, stdin=stdin)

    def close(self):
        for m in self.members:
            m.kill()


class Relay:
    """Forwards TCP to a member. The functions up and down return what to pass on for a chunk, or None to hang up."""

    def __init__(self, url):
        self._target = HOST, int(url.rpartition(":")[2])
        self._listener = socket.create_server((HOST, 0))
        self._sockets = []
        self._ended = []
        self.url = f"http://{HOST}:{self._listener.getsockname()[1]}"
        self.heal()
        threading.Thread(target=self._accept, daemon=True).start()

    @property
    def connections(self):
        """The number of connections so far."""
        return len(self._sockets) // 2

    @property
    def open(self):
        """The number of connections that have not ended."""
        return self.connections - len(self._ended)

    def heal(self):
        self.up = self.down = lambda data: data

    def cut(self):
        self.up = self.down = lambda data: None

    def close(self):
        for s in self._listener, *self._sockets:
            with s, contextlib.suppress(OSError):
                s.shutdown(socket.SHUT_RDWR)

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                member = socket.create_connection(self._target)
                self._sockets += client, member
                for args in (client, member, "up"), (member, client, "down"):
                    threading.Thread(target=self._copy, args=args, daemon=True).start()

    def _copy(self, source, sink, direction):
        with contextlib.suppress(OSError):
            while (data := source.recv(1 << 16)) and (data := getattr(self, direction)(data)) is not None:
                sink.sendall(data)
        if direction == "up":
            self._ended.append(source)
        for s in source, sink:
            with contextlib.suppress(OSError):
                s.shutdown(socket.SHUT_RDWR)
