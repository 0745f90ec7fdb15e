"""A client in Python 3.10 without other packages: it counts under a revision, and waits for the change.

Start a cluster with "coordd cluster", and then:

    python3 examples/python/main.py [key]

It uses the first address in COORDD_ENDPOINTS, and the folder in COORDD_CREDENTIALS on a secure cluster.
docs/http.md describes the API. Clients for gRPC can be generated from api/proto/clients.
"""

import json
import os
import ssl
import sys
import urllib.error
import urllib.parse
import urllib.request

ENDPOINT = (os.environ.get("ENDPOINT") or os.environ.get("COORDD_ENDPOINTS") or "127.0.0.1:2379").split(",")[0]
TLS: ssl.SSLContext | None = None
if folder := os.environ.get("COORDD_CREDENTIALS"):
    TLS = ssl.create_default_context(cafile=f"{folder}/ca.pem")
    TLS.load_cert_chain(f"{folder}/cert.pem", f"{folder}/key.pem")
if "://" not in ENDPOINT:
    ENDPOINT = f"{'https' if TLS else 'http'}://{ENDPOINT}"


def request(method, key, value=None, **headers):
    """Sends a request for a key, and returns the response."""
    names = {name.replace("_", "-"): text for name, text in headers.items()}
    message = urllib.request.Request(f"{ENDPOINT}/v1/kv/{key}", value, names, method=method)
    return urllib.request.urlopen(message, context=TLS)


def increment(key):
    """Adds 1 to a number. No addition is lost if others do the same at the same time."""
    while True:
        try:
            with request("GET", key) as r:
                number, condition = int(r.read()), {"If_Match": r.headers["ETag"]}
        except urllib.error.HTTPError as e:
            if e.code != 404:
                raise
            number, condition = 0, {"If_None_Match": "*"}
        try:
            with request("PUT", key, str(number + 1).encode(), **condition) as r:
                return number + 1, json.load(r)["revision"]
        except urllib.error.HTTPError as e:
            if e.code != 412:  # another client was faster
                raise


def changes(key, revision):
    """Returns the changes of a key from a revision on."""
    with request("GET", f"{key}?watch&revision={revision}") as r:
        for line in r:
            if line == b"event: end\n":
                raise ConnectionError(json.loads(next(r)[len("data: "):])["message"])
            if line.startswith(b"data: "):
                yield json.loads(line[len("data: "):])


visits = urllib.parse.quote(sys.argv[1] if len(sys.argv) > 1 else "python/visits", safe="")
number, revision = increment(visits)
change = next(changes(visits, revision))
print("visits:", number, "in the event:", change["value"])
