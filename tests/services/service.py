#!/usr/bin/env python3
"""A service on etcd's JSON gateway, with bugs that can be switched on. Without --bug it is correct.

It registers below /shop/members/, keeps a cache of /config/, competes for the lock /shop/leader,
writes /shop/report while it holds the lock, and files each of its orders once below /shop/orders/.
"""

import argparse
import base64
import http.client
import itertools
import json
import logging
import os
import random
import ssl
import threading
import time
import uuid
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Any

BUGS = [
    "no-reregister", "ignore-compaction", "watch-from-now", "no-require-leader", "one-endpoint",
    "no-relogin", "ignore-restore", "blind-retry", "stale-leader", "no-backoff", "no-watch-timeout",
    "gives-up",
]
TTL = 6
TIMEOUT = 2
# HTTP/1.1 has no pings, so a watch without events is replaced after this many seconds.
SILENCE = 10
INTERVAL = 0.5
INVALID_ARGUMENT, NOT_FOUND, UNAUTHENTICATED = 3, 5, 16

Json = dict[str, Any]
log = logging.getLogger("shop")


def encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


CONFIG = {"key": encode("/config/"), "range_end": encode("/config0")}


class EtcdError(Exception):
    """A call failed. A write may have been applied all the same."""

    def __init__(self, message: str, code: int | None = None) -> None:
        super().__init__(message)
        self.code = code


def parse(line: bytes) -> Json:
    """An answer, or one message of a stream."""
    answer = json.loads(line)
    error = answer.get("error")
    if isinstance(error, dict):
        raise EtcdError(error.get("message", ""), error.get("code", error.get("grpc_code")))
    if "code" in answer:
        raise EtcdError(answer.get("message", ""), answer["code"])
    return dict(answer.get("result", answer))


class History:
    """Counts restores. Reads and writes are linearizable: only a restore makes one answer with a
    revision below those that were known when it was sent."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.revision = 0
        self.restores = 0

    def note(self, revision: int, known_before: int = 0) -> None:
        with self.lock:
            if revision < min(known_before, self.revision):
                log.warning("the revision went back from %d to %d", self.revision, revision)
                self.revision = revision
                self.restores += 1
            self.revision = max(self.revision, revision)


history = History()


class Etcd:
    """A client for all threads, with a connection for each. It stays with a member until it fails."""

    def __init__(self, urls: list[str], bugs: list[str]) -> None:
        self.bugs = bugs
        addresses = [url.split("://")[-1].rstrip("/") for url in urls]
        self.members = itertools.cycle(addresses[:1] if "one-endpoint" in bugs else addresses)
        self.member = next(self.members)
        self.thread = threading.local()
        self.user, _, self.password = os.environ.get("ETCDCTL_USER", "").partition(":")
        self.token = ""
        self.logging_in = threading.Lock()
        self.tls = None
        if authority := os.environ.get("ETCDCTL_CACERT"):
            self.tls = ssl.create_default_context(cafile=authority)
            if certificate := os.environ.get("ETCDCTL_CERT"):
                self.tls.load_cert_chain(certificate, os.environ.get("ETCDCTL_KEY"))

    def connect(self, member: str, timeout: float) -> http.client.HTTPConnection:
        if self.tls:
            return http.client.HTTPSConnection(member, timeout=timeout, context=self.tls)
        return http.client.HTTPConnection(member, timeout=timeout)

    def log_in(self) -> str:
        """One login at a time, and a patient one: etcd is slow to check passwords."""
        with self.logging_in:
            if self.user and not self.token:
                member, login = self.member, {"name": self.user, "password": self.password}
                with self.failover(member, ""), closing(self.connect(member, 10)) as connection:
                    answer = self.post(connection, "auth/authenticate", login, "")
                    self.token = parse(answer.read())["token"]
            return self.token

    def forget(self, token: str) -> None:
        if token == self.token and "no-relogin" not in self.bugs:
            self.token = ""

    @contextmanager
    def failover(self, member: str, token: str) -> Iterator[None]:
        try:
            try:
                yield
            except (OSError, ValueError, http.client.HTTPException) as error:
                raise EtcdError(f"{member}: {error!r}") from error
        except EtcdError as error:
            self.thread.member = None
            if member == self.member and error.code not in (UNAUTHENTICATED, NOT_FOUND):
                self.member = next(self.members)
            # A restored etcd does not refuse a token from before the restore: it does not answer.
            if token and error.code in (UNAUTHENTICATED, INVALID_ARGUMENT, None):
                self.forget(token)
            raise

    def post(
        self, connection: http.client.HTTPConnection, path: str, body: Json, token: str
    ) -> http.client.HTTPResponse:
        headers = {"Content-Type": "application/json"}
        if "no-require-leader" not in self.bugs:
            headers["Grpc-Metadata-Hasleader"] = "true"
        if token:
            headers["Authorization"] = token
        connection.request("POST", f"/v3/{path}", json.dumps(body).encode(), headers)
        return connection.getresponse()

    def call(self, path: str, **body: Any) -> Json:
        token, member, known = self.log_in(), self.member, history.revision
        if getattr(self.thread, "member", None) != member:
            self.thread.member, self.thread.connection = member, self.connect(member, TIMEOUT)
        with self.failover(member, token):
            answer = parse(self.post(self.thread.connection, path, body, token).read())
        if path.startswith("kv/") and "ignore-restore" not in self.bugs:
            history.note(int(answer["header"]["revision"]), known)
        return answer

    def watch(self, **request: Any) -> Iterator[Json]:
        """The messages of a watch, up to the one that cancels it."""
        token, member = self.log_in(), self.member
        with self.failover(member, token), closing(self.connect(member, TIMEOUT)) as connection:
            response = self.post(connection, "watch", {"create_request": request}, token)
            if connection.sock:
                waits_for_ever = {"no-watch-timeout", "no-require-leader"} & set(self.bugs)
                connection.sock.settimeout(None if waits_for_ever else SILENCE)
            for line in response:
                message = parse(line)
                yield message
                if message.get("canceled"):
                    if not message.get("compact_revision"):
                        self.forget(token)
                    return
            raise EtcdError("the watch ended")

    def grant(self) -> str:
        return str(self.call("lease/grant", TTL=TTL)["ID"])

    def renew(self, lease: str) -> bool:
        """Whether the lease still exists. For one that is gone, etcd answers without a TTL."""
        return int(self.call("lease/keepalive", ID=lease).get("TTL", 0)) > 0


class Task:
    """Repeats its step for ever, with growing pauses while the step fails."""

    name = f"shop-{os.getpid()}"

    def __init__(self, etcd: Etcd) -> None:
        self.etcd = etcd
        self.bugs = etcd.bugs
        self.restores = 0

    def was_restored(self) -> bool:
        """Whether etcd was restored since this task last asked."""
        before, self.restores = self.restores, history.restores
        return before != self.restores

    def step(self) -> None:
        raise NotImplementedError

    def run(self) -> None:
        pause, failures = 0.2, 0
        while failures < 3 or "gives-up" not in self.bugs:
            started = time.monotonic()
            try:
                self.step()
            except EtcdError as error:
                log.warning("%s: %s", type(self).__name__.lower(), error)
                failures += 1
                pause = 0.2 if time.monotonic() - started > TIMEOUT else min(2 * pause, 1)
                if "no-backoff" not in self.bugs:
                    time.sleep(pause * random.uniform(0.75, 1.25))
            else:
                pause, failures = 0.2, 0
                time.sleep(INTERVAL)


class Registration(Task):
    lease = ""

    def step(self) -> None:
        if self.was_restored():
            self.lease = ""
        if self.lease and (self.etcd.renew(self.lease) or "no-reregister" in self.bugs):
            return
        self.lease = ""
        lease = self.etcd.grant()
        key = encode(f"/shop/members/{self.name}")
        self.etcd.call("kv/put", key=key, value=encode('{"state": "up"}'), lease=lease)
        self.lease = lease
        log.info("registered as %s", self.name)


class Config(Task):
    cache: dict[str, str] | None = None
    revision = 0

    def step(self) -> None:
        # A restore ends the watch. A watch from a revision that etcd has not reached is silent,
        # so a read asks for the revision first.
        if self.cache is not None and "ignore-restore" not in self.bugs:
            self.etcd.call("kv/range", key=encode("/shop/leader"))
        if self.was_restored():
            self.cache = None
        from_now = self.cache is not None and "watch-from-now" in self.bugs
        if self.cache is None:
            listed = self.etcd.call("kv/range", **CONFIG)
            self.cache = {kv["key"]: kv.get("value", "") for kv in listed.get("kvs", [])}
            self.revision = int(listed["header"]["revision"])
            log.info("config: %d keys, listed at revision %d", len(self.cache), self.revision)
        self.follow(self.cache, {} if from_now else {"start_revision": self.revision + 1})

    def follow(self, cache: dict[str, str], start: Json) -> None:
        for message in self.etcd.watch(**CONFIG, **start):
            for event in message.get("events", []):
                kv = event["kv"]
                if event.get("type") == "DELETE":
                    cache.pop(kv["key"], None)
                else:
                    cache[kv["key"]] = kv.get("value", "")
                self.revision = int(kv["mod_revision"])
                history.note(self.revision)
                log.info("config: %d keys at revision %d", len(cache), self.revision)
            if not message.get("canceled"):
                continue
            compacted = int(message.get("compact_revision", 0)) > 0
            log.warning("config: %s", "compacted" if compacted else message.get("cancel_reason"))
            if compacted and not {"ignore-compaction", "watch-from-now"} & set(self.bugs):
                self.cache = None


class Leadership(Task):
    lock = encode("/shop/leader")
    lease = ""
    leads = False
    failed_renewals = 0

    def step(self) -> None:
        self.lease = self.lease or self.etcd.grant()
        holder = encode(f"{self.name} {self.lease}")
        if self.leads:
            self.report(holder)
        if self.etcd.renew(self.lease):
            if not self.leads:
                self.acquire(holder)
            return
        # The bug takes a lease that is gone for a passing error, and gives up at the third.
        self.failed_renewals += 1
        if self.leads and "stale-leader" in self.bugs and self.failed_renewals < 3:
            return
        log.warning("the lease for the lock is lost")
        self.lease, self.leads, self.failed_renewals = "", False, 0

    def acquire(self, holder: str) -> None:
        answer = self.etcd.call(
            "kv/txn",
            compare=[{"key": self.lock, "target": "CREATE", "create_revision": 0}],
            success=[{"request_put": {"key": self.lock, "value": holder, "lease": self.lease}}],
            failure=[{"request_range": {"key": self.lock}}],
        )
        # An earlier attempt may have taken the lock, although it ended with an error.
        if answer.get("succeeded") or (
            answer["responses"][0]["response_range"]["kvs"][0].get("value") == holder
        ):
            self.leads = True
            log.info("leading")

    def report(self, holder: str) -> None:
        put = {"key": encode("/shop/report"), "value": encode(f"{self.name} {time.time():.3f}")}
        if "stale-leader" in self.bugs:
            self.etcd.call("kv/put", **put)
            return
        fence = {"key": self.lock, "target": "VALUE", "value": holder}
        answer = self.etcd.call("kv/txn", compare=[fence], success=[{"request_put": put}])
        if not answer.get("succeeded"):
            self.leads = False
            log.info("no longer leading")


class Orders(Task):
    number = 1
    key = ""

    def step(self) -> None:
        # All attempts for an order use one key, so it is filed once. The bug draws a new one.
        if not self.key or "blind-retry" in self.bugs:
            self.key = encode(f"/shop/orders/{uuid.uuid4()}")
        order = json.dumps({"seller": self.name, "number": self.number})
        self.etcd.call(
            "kv/txn",
            compare=[{"key": self.key, "target": "VERSION", "version": 0}],
            success=[{"request_put": {"key": self.key, "value": encode(order)}}],
        )
        self.number, self.key = self.number + 1, ""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--etcd", required=True, help="client URLs, separated by commas")
    parser.add_argument("--bug", action="append", default=[], choices=BUGS, help="may be repeated")
    options = parser.parse_args()
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    etcd = Etcd(options.etcd.split(","), options.bug)

    # A task that crashes ends the program, so that the crash is not taken for one of the bugs.
    crashed = threading.Event()

    def run(task: Task) -> None:
        try:
            task.run()
        except Exception:
            log.exception("a task crashed")
            crashed.set()

    for kind in (Registration, Config, Leadership, Orders):
        threading.Thread(target=run, args=[kind(etcd)], daemon=True).start()
    crashed.wait()
    raise SystemExit(1)


if __name__ == "__main__":
    main()
