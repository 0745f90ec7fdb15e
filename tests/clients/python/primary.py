"""Holds the leader key through Patroni's store layer, without PostgreSQL.

The arguments are the name of the group, and the section etcd3 of Patroni's settings as JSON. Each line of the input is a
command and the client URL of a member. The program makes Patroni use that member, and prints "ok" if Patroni would
have stayed the primary. Otherwise it fails.

    renew URL   renews the lease, which must succeed at the first attempt
    stale URL   does the same with a token that no member knows
    write URL   writes the position of the primary, which may take an attempt at each member
"""
import itertools
import json
import logging
import os
import sys
import time
import traceback

from patroni.dcs import get_dcs


def run(scope, settings):
    # The times are long, so that a busy machine is no fault.
    store = get_dcs({"scope": scope, "name": "db1", "ttl": 3600, "loop_wait": 10, "retry_timeout": 60, "etcd3": settings})
    client, positions = store._client, itertools.count(1)
    store.get_cluster()
    assert store.attempt_to_acquire_leader(), "the leader key is taken"
    lease = store._lease
    print("ok", flush=True)
    for line in sys.stdin:
        command, url = line.split()
        assert store.get_cluster().leader.name == "db1", "the leader key is lost"
        if command == "stale":
            while not client._kv_cache._response:  # a watch that has begun needs no token any more
                time.sleep(0.01)
            client._token = "aaaaaaaaaaaaaaaa.1"
        while url not in client._machines_cache:  # a new member
            time.sleep(0.1)
            client._refresh_machines_cache()
        client._base_uri = url  # set_base_uri would let the watcher meet the refusal first
        if command == "write":
            position = json.dumps({"optime": next(positions)})
            assert any(store._write_status(position) for _ in client._machines_cache), "the position cannot be written"
        else:
            assert store._update_leader() and store._lease == lease, "the lease was not renewed"
        print("ok", flush=True)


logging.basicConfig(level=logging.INFO, format="%(asctime)s %(threadName)s %(message)s")
try:
    run(sys.argv[1], json.loads(sys.argv[2]))
except BaseException:
    traceback.print_exc()
    os._exit(1)
os._exit(0)  # without waiting for Patroni's threads
