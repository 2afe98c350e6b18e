"""A service on etcd3gw, over HTTP. Arguments: plain HOST:PORT, or careful HOST:PORT,HOST:PORT,..."""

import itertools
import os
import sys
import threading
import time

import etcd3gw
import requests
from etcd3gw.exceptions import Etcd3Exception

KEY = f"/app/web/{os.getpid()}"
BACKENDS = "/app/backend/"


def connect(address, timeout=None):
    host, port = address.rsplit(":", 1)
    client = etcd3gw.client(host, int(port), timeout=timeout)
    name, _, password = os.environ.get("ETCDCTL_USER", "").partition(":")
    if name:  # The library has no login.
        answer = client.post(client.get_url("/auth/authenticate"), json={"name": name, "password": password})
        client.session.headers["Authorization"] = answer["token"]
    return client


def register(client):
    lease = client.lease(10)
    client.put(KEY, "up", lease=lease)
    return lease


def follow(client):
    """Returns the function that stops it. The watch comes first, since a list does not tell its revision."""
    events, cancel = client.watch_prefix(BACKENDS)
    try:
        view = {kv["key"]: value for value, kv in client.get_prefix(BACKENDS)}
    except Etcd3Exception:
        cancel()
        raise

    def apply():
        print("view", view, flush=True)
        for event in events:
            if event.get("type") == "DELETE":
                view.pop(event["kv"]["key"], None)
            else:
                view[event["kv"]["key"]] = event["kv"].get("value")
            print("view", view, flush=True)

    threading.Thread(target=apply, daemon=True).start()
    return cancel


def plain(address):
    client = connect(address)
    lease = register(client)
    follow(client)
    while True:
        time.sleep(2)
        lease.refresh()


def careful(addresses):
    """Starts over at the next member after any error. A watch ends unreported, so each is used for only 4 s."""
    for address in itertools.cycle(addresses.split(",")):
        try:
            client = connect(address, timeout=2)
            lease = register(client)
            while lease.refresh() > 0:
                cancel = follow(client)
                time.sleep(4)
                cancel()
        except (Etcd3Exception, requests.RequestException, KeyError) as error:
            print(repr(error), flush=True)
        time.sleep(1)


{"plain": plain, "careful": careful}[sys.argv[1]](sys.argv[2])
