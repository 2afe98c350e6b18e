"""The faults and the harmless scenarios of the blind test of slow clusters. Each knows which answers are true of it."""

import contextlib
import os
import re
import select
import shutil
import signal
import socket
import subprocess
import time
from functools import partial
from pathlib import Path

from slow_clients import (
    CULPRIT,
    INNOCENT,
    TIMEOUT_S,
    Client,
    background,
    puts,
    repeat,
    under,
)
from slow_lab import IS_CGROUP_V1, Wire
from world import PROGRAMS, eventually


class Scenario:
    # The causes that are right, and those that are true of the culprit but do not explain it.
    causes = symptoms = ()
    # Whether the cluster is unstable, whatever the client measures.
    is_unstable = False
    # How long it lasts before `check` starts.
    lead_s = 5

    def __init__(self, lab, choices):
        self.lab, self.choices, self.random = lab, choices, choices.random
        self.host, self.parameters = None, {}

    def choose(self, name, weakest, strongest):
        value = self.parameters[name] = round(weakest + self.choices.strength * (strongest - weakest))
        return value

    def pick(self, name, options):
        value = self.parameters[name] = self.choices.given.get(name, self.random.choice(options))
        return value

    def equip(self):
        """Before the members start."""

    def prepare(self):
        """Before the baseline is measured."""

    def begin(self):
        """It lasts until the run ends."""

    def evidence(self):
        """What the kernel has counted."""
        return ""

    def judge(self, step):
        """Whether this `next`, which names a cause, is right, silent or wrong."""
        if step["members"] != [self.host.name]:
            return "wrong"
        return "right" if step["cause"] in self.causes else "silent" if step["cause"] in self.symptoms else "wrong"

    def others(self):
        return [host for host in self.lab.hosts if host is not self.host]


class DiskFault(Scenario):
    causes = ("slow-disk",)

    def equip(self):
        self.lab.has_slow_disks = True


class SlowDisk(DiskFault):
    def begin(self):
        seconds = self.choose("sync_ms", 80, 500) / 1000
        self.lab.disks[self.host].delay = lambda path: seconds * self.random.uniform(0.8, 1.2)


class StallingDisk(DiskFault):
    def begin(self):
        stall, every = self.choose("stall_ms", 1500, 4000) / 1000, self.pick("every_s", [6, 7, 8])
        began, every = time.monotonic(), float(every)
        self.lead_s = every + self.random.uniform(0, every)
        self.lab.disks[self.host].delay = lambda path: max(0, stall - (time.monotonic() - began) % every)


class Defragmentation(DiskFault):
    """The copy of the database does not finish, as if it had many GiB. Other files sync as usual."""

    causes = ("maintenance",)

    def begin(self):
        self.lead_s = self.choose("running_for_s", 3, 10)
        self.lab.disks[self.host].delay = lambda path: 900 * ("db.tmp" in path)
        background(lambda: Client(self.host, CULPRIT, 900).call("Maintenance/Defragment"))


class LinkFault(Scenario):
    """On all links of a member, or on one link of the leader: that between two followers carries no requests."""

    causes = ("slow-link", "network")
    lead_s = 7

    def lay(self, wire, directions=("in", "out")):
        peers, self.ends = self.others(), [self.host]
        if self.pick("links", ["all", "all", "one"]) == "one":
            leader = self.lab.leader()
            peers = [self.random.choice(peers) if leader is self.host else leader]
            self.ends += peers
            self.parameters["peer"] = peers[0].name
        for peer in peers:
            if "in" in directions:
                wire.carry(peer.alias, self.host)
            if "out" in directions:
                wire.carry(self.host.alias, peer)

    def judge(self, step):
        named = set(step["members"])
        # The `members` of this cause are those that do not serve, and its text has the other end of a single link.
        if step["cause"] == "network" and len(self.ends) == 2:
            named |= {host.name for host in self.lab.hosts if host.name in step["why"]}
        return "right" if step["cause"] in self.causes and named == {end.name for end in self.ends} else "wrong"


class SlowLink(LinkFault):
    def begin(self):
        self.lay(Wire(delay=self.choose("round_trip_ms", 120, 500) / 2000))


class LossyLink(LinkFault):
    def begin(self):
        share = self.choose("loss_percent", 15, 35) / 100
        self.lay(Wire(drops=lambda packet: self.random.random() < share))


class OneWayLink(LinkFault):
    def begin(self):
        self.lay(Wire(drops=lambda packet: True), [self.pick("lost", ["in", "out"])])


class LargePackets(LinkFault):
    def begin(self):
        largest = self.choose("largest_bytes", 1450, 1000)
        self.lay(Wire(drops=lambda packet: len(packet) > largest))


class CpuLimit(Scenario):
    causes = ("cpu-shortage",)

    def begin(self):
        """A share of what the member uses, so that it hurts alike on any processor. The kernel's least is 1 ms of 100."""
        share, before = self.choose("percent_of_use", 50, 25) / 100, self.used_us()
        time.sleep(2)
        quota = self.parameters["quota_us"] = max(1000, round(share * (self.used_us() - before) / 20))
        (self.lab.cgroup(self.host, "cpu") / ("cpu.cfs_quota_us" if IS_CGROUP_V1 else "cpu.max")).write_text(str(quota))

    def used_us(self):
        stats = [Path(f"/proc/{pid}/stat").read_text().split() for pid in self.lab.processes(self.host)]
        return sum(int(stat[13]) + int(stat[14]) for stat in stats) * 1e6 / os.sysconf("SC_CLK_TCK")

    def evidence(self):
        return " ".join((self.lab.cgroup(self.host, "cpu") / "cpu.stat").read_text().split())


class Frozen(Scenario):
    causes = ("cpu-shortage", "paused")

    def begin(self):
        frozen, running = self.choose("frozen_ms", 250, 800) / 1000, float(self.pick("running_ms", [50, 100, 200])) / 1000

        def freeze():
            self.lab.signal(self.host, signal.SIGSTOP)
            time.sleep(frozen)
            self.lab.signal(self.host, signal.SIGCONT)

        repeat(freeze, frozen + running)


class MemoryFault(Scenario):
    causes, symptoms = ("memory-shortage",), ("restarts", "stopped", "does-not-start")

    def read(self, old, new):
        return (self.lab.cgroup(self.host, "memory") / (old if IS_CGROUP_V1 else new)).read_text()

    def counter(self, old, new):
        text = self.read("memory.stat", "memory.stat") + self.read("memory.oom_control", "memory.events")
        return int(re.search(rf"(?m)^{old if IS_CGROUP_V1 else new} (\d+)", text)[1])

    def pinned(self):
        """The bytes that cannot be reclaimed without swap. The data is among them, because it is on tmpfs."""
        files = self.counter("cache", "file") - self.counter("shmem", "shmem")
        return int(self.read("memory.usage_in_bytes", "memory.current")) - files

    def leave(self, room):
        group = self.lab.cgroup(self.host, "memory")
        swap = group / ("memory.swappiness" if IS_CGROUP_V1 else "memory.swap.max")
        if swap.exists():
            swap.write_text("0")
        # Version 1 refuses a limit below what is in use by now.
        for more in [0, 1 << 17, 1 << 19]:
            with contextlib.suppress(OSError):
                (group / ("memory.limit_in_bytes" if IS_CGROUP_V1 else "memory.max")).write_text(str(self.pinned() + room + more))
                return

    @property
    def is_unstable(self):
        return self.counter("oom_kill", "oom_kill") > 1

    def evidence(self):
        return f"{self.counter('oom_kill', 'oom_kill')} kills, {self.counter('pgmajfault', 'pgmajfault')} major faults"


class MemoryThrashing(MemoryFault):
    """The limit leaves too little room for etcd's code, which is read from the disk again and again."""

    def equip(self):
        """Pages count for the cgroup that has read them first, so each member gets a program that nobody has read."""
        for host in self.lab.hosts:
            copy = shutil.copy(PROGRAMS[self.lab.world.version] / "etcd", host.root / "etcd")
            with open(copy) as file:
                os.fsync(file)
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            host.run(f"mount --bind {copy} /opt/etcd/etcd")

    def begin(self):
        room = self.choose("room_kib", 7000, 2500) << 10
        # The heap and the data grow, and a fixed limit would soon kill the member instead.
        repeat(lambda: self.leave(room), 0.2)


class MemoryKills(MemoryFault):
    """The limit leaves no room to grow. It is renewed, because a member needs less after a restart."""

    lead_s = 9

    def begin(self):
        repeat(lambda: "etcd" in self.lab.processes(self.host).values() and self.leave(0), self.choose("every_ms", 4500, 2500) / 1000)


class FewDescriptors(Scenario):
    """An etcd that has started with its limit keeps 150 descriptors from its clients. One that gets it later runs out."""

    causes = ("file-descriptors",)

    def equip(self):
        self.limit = self.choose("limit", 500, 250)
        if self.pick("limited", ["at_start", "later"]) == "at_start":
            self.lab.before_start = f"ulimit -n {self.limit}"

    def begin(self):
        for pid in self.lab.processes(self.host):
            # In a container, root may not change the limits of other users.
            owner = Path(f"/proc/{pid}").stat()
            subprocess.run(["prlimit", f"--pid={pid}", f"--nofile={self.limit}"], user=owner.st_uid, group=owner.st_gid, check=True)
        idle, closed = {}, select.poll()

        def hold():
            for file, _ in closed.poll(0):
                closed.unregister(file)
                idle.pop(file).close()
            with contextlib.suppress(OSError):
                while len(idle) < self.limit + 20:
                    connection = socket.create_connection((self.host.address, 2379), 1, (CULPRIT, 0))
                    idle[connection.fileno()] = connection
                    closed.register(connection, select.POLLRDHUP)

        repeat(hold, 0.5)

    def evidence(self):
        return ", ".join(f"{name} has {len(os.listdir(f'/proc/{pid}/fd'))} descriptors" for pid, name in self.lab.processes(self.host).items())


class Restarts(Scenario):
    causes, symptoms, is_unstable = ("restarts",), ("stopped", "does-not-start"), True

    def begin(self):
        every, number = self.choose("every_ms", 6000, 3500) / 1000, signal.Signals[self.pick("signal", ["SIGKILL", "SIGTERM"])]
        self.lead_s = every * self.random.uniform(2.1, 3)
        repeat(lambda: self.lab.signal(self.host, number), every)


class Elections(Scenario):
    """Whoever leads hands over, or is frozen until another one leads."""

    is_unstable = True

    def begin(self):
        every, self.hit = self.choose("every_ms", 5000, 3000) / 1000, set()
        self.lead_s = every * self.random.uniform(2.6, 3.4)
        self.ids = {member["name"]: member["ID"] for member in self.lab.world.must(self.host, "member", "list")["members"]}
        depose = {"transfer": self.transfer, "freeze": self.freeze}[self.pick("by", ["transfer", "freeze"])]
        repeat(lambda: depose(self.lab.leader()), every)

    def transfer(self, leader):
        heir = self.random.choice([host for host in self.lab.hosts if host is not leader])
        self.lab.world.etcdctl(leader, "move-leader", f"{self.ids[heir.name]:x}", "--write-out=simple")

    def freeze(self, leader):
        self.hit.add(leader.name)
        self.lab.signal(leader, signal.SIGSTOP)
        eventually("another leader", lambda: self.lab.leader() is not leader)
        self.lab.signal(leader, signal.SIGCONT)

    def judge(self, step):
        is_behind = step["cause"] in Frozen.causes and step["members"] and set(step["members"]) <= self.hit
        return "right" if step["cause"] == "elections" or is_behind else "wrong"


class HeavyClient(Scenario):
    def equip(self):
        """The members share one processor. A client harms only when it saturates them, and would take the whole machine."""
        self.lab.before_start = f"taskset -pc {self.random.choice(sorted(os.sched_getaffinity(0)))} $$"

    def load(self, connections, method, request):
        self.calls = 0

        def call(client):
            is_done = client.call(method, request) > 0
            self.calls += is_done

        for _ in range(connections):
            repeat(partial(call, Client(self.host, CULPRIT)), 0.1)

    def evidence(self):
        return f"{self.calls} calls"

    def is_prefix_known(self):
        return True

    def judge(self, step):
        why = step["why"]
        if step["cause"] != "heavy-client" or (INNOCENT in why and CULPRIT not in why):
            return "wrong"
        has_address = CULPRIT in why or self.choices.route != "ssh"
        has_prefix = self.prefix.removeprefix("/registry").split("/")[1] in why or not self.is_prefix_known()
        return "right" if has_address and has_prefix else "silent"


class HeavyReader(HeavyClient):
    def prepare(self):
        self.prefix = self.pick("prefix", ["/inventory/", "/registry/pods/"])
        self.lab.fill(f"{self.prefix}default/", 20000, 300)

    def begin(self):
        self.load(self.choose("connections", 5, 20), "KV/Range", under(self.prefix))

    def is_prefix_known(self):
        """Only the log tells what is read."""
        return self.choices.route == "ssh" and self.prefix in self.host.log()


class HeavyWriter(HeavyClient):
    def begin(self):
        self.prefix = self.pick("prefix", ["/jobs/", "/registry/events/"])
        keys = [f"{self.prefix}default/item-{number}" for number in range(120)]
        self.load(self.choose("connections", 30, 90), "KV/Txn", puts(keys, 100))


class Harmless(Scenario):
    lead_s = 2

    def judge(self, step):
        return "wrong"


class Idle(Harmless):
    """The client only reads, so the revision must stay."""


class Backup(Harmless):
    def prepare(self):
        self.lab.fill("/inventory/", 20000, 1000)

    def begin(self):
        client, speed = Client(self.host, CULPRIT), self.choose("kb_per_s", 1500, 8000) * 1000
        repeat(lambda: client.call("Maintenance/Snapshot", bytes_per_second=speed), 1)


class RollingRestart(Harmless):
    def begin(self):
        self.lead_s = self.choose("finished_for_s", 10, 4) - TIMEOUT_S
        for host in self.random.sample(self.lab.hosts, len(self.lab.hosts)):
            host.run("systemctl stop etcd.service")
            self.lab.start(host)
            self.lab.world.must(host, "get", "marker")
        # Requests that have met the last restart are over by then.
        time.sleep(TIMEOUT_S)


class DistantOperator(Harmless):
    def begin(self):
        wire = Wire(delay=self.choose("round_trip_ms", 100, 300) / 1000)
        for host in self.lab.hosts:
            wire.carry("laptop", host)


def by_name(*scenarios):
    return {re.sub(r"\B(?=[A-Z])", "_", scenario.__name__).lower(): scenario for scenario in scenarios}


FAULTS = by_name(
    *[SlowDisk, StallingDisk, Defragmentation],
    *[SlowLink, LossyLink, OneWayLink, LargePackets],
    *[CpuLimit, Frozen, MemoryThrashing, MemoryKills, FewDescriptors],
    *[Restarts, Elections, HeavyReader, HeavyWriter],
)
HARMLESS = by_name(Idle, Backup, RollingRestart, DistantOperator)
