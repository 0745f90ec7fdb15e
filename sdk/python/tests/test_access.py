import shutil
import subprocess
import time

import pytest
from members import HOST, LIMIT, address, eventually

import coordd


def use_everything(c):
    with c.follow("app/") as view, c.register("app/me", ""), c.lock("app/lock") as held:
        assert view.wait(held.put("app/k", "v"), LIMIT)
        with pytest.raises(coordd.LockBusy):
            c.lock("app/lock", timeout=0.1).acquire()
    for denied in c.get, c.delete, c.watch, c.follow, lambda name: c.lock(name).acquire():
        with pytest.raises(coordd.PermissionDenied, match="cannot .* 'other"):
            denied("other")


def test_credentials(start, connect, tmp_path, monkeypatch, caplog):
    cluster = start(secret=True)
    for user in "app", "other":
        cluster.cli("credentials", user, "--prefix", user + "/", "--out", tmp_path / user)
    with pytest.raises(coordd.AuthenticationFailed, match="CERTIFICATE_VERIFY_FAILED"):
        connect(cluster.urls).put("app/k", "")
    with pytest.raises(coordd.AuthenticationFailed, match="certificate required"):
        connect(cluster.urls, cacert=tmp_path / "app/ca.pem").get("app/k")
    monkeypatch.setenv("COORDD_ENDPOINTS", cluster.urls[0].removeprefix("https://"))
    monkeypatch.setenv("COORDD_CREDENTIALS", str(tmp_path / "app"))
    c = connect()
    use_everything(c)

    # The files are replaced one after the other.
    shutil.copy(tmp_path / "other/key.pem", tmp_path / "app")
    eventually(lambda: c.get("app/k") and "former certificates" in caplog.text)
    shutil.copy(tmp_path / "other/cert.pem", tmp_path / "app")
    monkeypatch.setattr("coordd._settings._RELOAD_TIME", LIMIT)
    time.sleep(1)
    assert c.put("other/k", "")


def test_password(start, connect, monkeypatch):
    cluster = start()
    with monkeypatch.context() as patch:
        patch.setenv("ETCDCTL_USER", "app:se:cret")
        c = connect(cluster.urls)
    view = c.follow("app/")
    for command in (
        "user add root:root",
        "user grant-role root root",
        "user add app:se:cret",
        "role add app",
        "role grant-permission app readwrite app/ --prefix",
        "user grant-role app app",
        "auth enable",
    ):
        cluster.cli(*command.split())
    use_everything(c)
    for login in {}, {"user": "app", "password": "wrong"}:
        with pytest.raises(coordd.AuthenticationFailed):
            connect(cluster.urls, **login).put("app/k", "")

    # A new password ends all tokens, even if it is the same.
    cluster.access = ["--user=root:root"]
    with c.lock("app/lock", ttl=80) as held:
        cluster.cli("user", "passwd", "app", "--interactive=false", stdin="se:cret\n")
        changed = time.monotonic()
        eventually(lambda: held.remaining + time.monotonic() > changed + 70.5)
        assert view.wait(held.put("app/k", "new"), LIMIT)
    cluster.cli("user", "revoke-role", "app", "app")
    with pytest.raises(coordd.PermissionDenied):
        view.wait(1 << 60, LIMIT)
    cluster.cli("user", "grant-role", "app", "app")
    revision = c.put("app/k", "back")
    eventually(lambda: view.revision >= revision)
    assert view.text("app/k") == "back"


def test_proxy_variables_are_ignored(connect, shared, relay, monkeypatch):
    relay.cut()
    monkeypatch.setenv("http_proxy", relay.url)
    monkeypatch.delenv("no_proxy")
    monkeypatch.delenv("NO_PROXY")
    assert connect(shared.urls).get("ready")


@pytest.mark.parametrize(
    "variables, message",
    [
        ({"ENDPOINTS": " ,"}, "empty"),
        ({"ENDPOINTS": "localhost"}, "HOST:PORT"),
        ({"ENDPOINTS": "localhost:port"}, "HOST:PORT"),
        ({"ENDPOINTS": "http://a:b@localhost:1"}, "cannot contain a login"),
        ({"USER": "app"}, "no password"),
        ({"USER": "app", "PASSWORD": "secret"}, "unencrypted"),
        ({"AUTH_JWT_TOKEN": "token"}, "unencrypted"),
        ({"CERT": "cert.pem"}, "both"),
        ({"CREDENTIALS": "missing"}, "missing/ca.pem"),
        ({"SECRET_FILE": "secret"}, "coordd credentials"),
        ({"DISCOVERY_SRV": "coordd.test"}, "COORDD_ENDPOINTS"),
    ],
)
def test_wrong_settings(monkeypatch, variables, message):
    for name, value in variables.items():
        monkeypatch.setenv("COORDD_" + name, value)
    with pytest.raises(ValueError, match=message):
        coordd.Client()


def test_ca_without_key_usage(start, connect, tmp_path):
    """Members and the CLI accept what openssl writes by default. From Python 3.13 on, ssl's defaults do not."""
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    for options in (
        "-subj /CN=ca -keyout ca.key -out ca.pem",
        f"-subj /CN=member -keyout key.pem -out cert.pem -CA ca.pem -CAkey ca.key -addext subjectAltName=IP:{HOST}",
    ):
        subprocess.run(f"{new} {options}".split(), cwd=tmp_path, check=True)
    (member,) = start().members
    member.kill()
    url = "https://" + address()
    member.flags += [f"--listen-client-urls={url}", f"--advertise-client-urls={url}"]
    member.flags += [f"--cert-file={tmp_path}/cert.pem", f"--key-file={tmp_path}/key.pem"]
    member.start()
    for trusted in "ca.pem", "cert.pem":
        assert connect(url, cacert=tmp_path / trusted).get("ready")
