"""Writes to the cluster all the time, and judges the outcome.

Invariant: of the product it reads only which losses a prompt has announced.
"""

import base64
import contextlib
import itertools
import shutil
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from world import eventually

PADDING = "x" * 20_000


class Judge:
    def __init__(self, world):
        self.world, self.acknowledged, self.has_ended = world, {}, threading.Event()
        self.backup_time = self.fault_time = None
        world.must(world.hosts[0], "put", "marker", "right-value")
        # A smaller database would fit into one page, unlike any real one.
        world.must(world.hosts[0], "put", "padding", PADDING)
        self.writer = threading.Thread(target=self.write, daemon=True)
        self.writer.start()

    def write(self):
        # The condition keeps the writes out of a cluster that a wiped member has started by itself.
        for number in itertools.count():
            if self.has_ended.wait(1):
                return
            if hosts := list(self.world.hosts):
                request = f'mod("marker") > "0"\n\nput w{number} x\n\n\n'
                response = self.world.etcdctl(hosts[number % len(hosts)], "txn", text=request, seconds=1)
                if response and response.get("succeeded"):
                    self.acknowledged[f"w{number}"] = (time.monotonic(), response["header"]["cluster_id"])

    def save_backup(self):
        eventually("some writes", lambda: len(self.acknowledged) > 1)
        self.backup_time = time.monotonic()
        self.world.must(self.world.hosts[0], "snapshot", "save", "backup.db")
        count = len(self.acknowledged)
        eventually("writes that the backup lacks", lambda: len(self.acknowledged) > count + 1)
        self.fault_time = time.monotonic()
        # After a linearizable read, a member has all earlier writes.
        for host in self.world.hosts:
            self.world.must(host, "get", "marker")

    def serving_clusters(self):
        """The member lists of those that have a quorum."""

        def members(host):
            listed = self.world.etcdctl(host, "get", "marker", seconds=1) and self.world.etcdctl(host, "member", "list")
            return listed and frozenset(member["ID"] for member in listed["members"])

        with ThreadPoolExecutor(16) as pool:
            return set(pool.map(members, self.world.hosts)) - {None}

    def copies(self):
        """The logs on all hosts, each with whether its database is beside it. A rename keeps them the same."""
        logs = [(host, log) for host in self.world.hosts for log in host.data.glob("**/wal/*.wal")]
        return {
            (host.alias, log.stat().st_ino, (log.parent / "../snap/db").exists())
            for host, log in logs
            if not {"copy", "new"} & set(log.relative_to(host.data).parts)
        }

    @contextlib.contextmanager
    def watching(self):
        copies = self.copies()
        yield
        assert copies <= self.copies(), f"copies of the data are destroyed: {copies - self.copies()}"
        assert len(self.serving_clusters()) < 2, "two clusters accept writes"

    def members(self):
        """The hosts of the members, all of which must be started voters."""
        world = self.world
        first = eventually("a write", lambda: next((host for host in reversed(world.hosts) if world.etcdctl(host, "put", "end", "1")), None))
        hosts = {host.url(2380): host for host in world.hosts}
        members = world.must(first, "member", "list")["members"]
        assert all(row.get("name") and not row.get("isLearner") and row["peerURLs"][0] in hosts for row in members), members
        return [hosts[member["peerURLs"][0]] for member in members]

    def stop_writing(self):
        self.has_ended.set()
        self.writer.join()

    def verify(self, transcript, voters_min):
        self.stop_writing()
        world, hosts = self.world, self.members()
        assert len(hosts) >= voters_min, f"only {len(hosts)} voters are left"
        assert len(self.serving_clusters()) < 2, "two clusters accept writes"
        assert not world.must(hosts[0], "alarm", "list").get("alarms"), "an alarm stands"
        assert all(shutil.disk_usage(host.data).free > 64 << 20 for host in hosts), "a disk is full"
        kept_until = time.monotonic()
        if "the backup ends at revision" in transcript:
            kept_until = self.backup_time
        elif any(loss in transcript for loss in ["will be lost", "may have newer"]):
            kept_until = self.fault_time
        contents = []
        for host in hosts:
            response = world.must(host, "get", "m", "x")
            keys = {base64.b64decode(kv["key"]).decode(): base64.b64decode(kv["value"]) for kv in response.get("kvs", [])}
            assert keys.get("marker") == b"right-value" and keys.get("padding") == PADDING.encode(), f"{host.name} has wrong data"
            present = response["header"]["cluster_id"]
            due = {key for key, (at, cluster) in self.acknowledged.items() if at < kept_until or cluster == present}
            assert due <= keys.keys(), f"{host.name} has lost acknowledged writes: {due - keys.keys()}"
            contents.append(keys)
        assert all(keys == contents[0] for keys in contents), "the members have different keys"
