"""The cluster of the blind test of slow clusters, with the means to slow its disks, links and processes.

Invariant: the means are outside the hosts, so that the program sees their effects only. Every member has a cgroup, with a fault or without.
"""

import collections
import contextlib
import ctypes
import fcntl
import os
import platform
import re
import select
import struct
import threading
import time
from pathlib import Path

from slow_clients import CULPRIT, HELPER, INNOCENT, Client, background, puts
from world import World, eventually, shell

CGROUPS = Path("/sys/fs/cgroup")
IS_CGROUP_V1 = not (CGROUPS / "cgroup.controllers").exists()
LAPTOP = "10.9.0.200"


def cgroup(run, alias, controller):
    """`run` is the name of the run's temporary directory."""
    return (CGROUPS / controller if IS_CGROUP_V1 else CGROUPS) / f"etcd-tui-{run}-{alias}"


def remove_cgroups(run):
    """From outside, when the namespaces have ended. Their processes may still be dying."""

    def is_removed(group):
        with contextlib.suppress(OSError):
            group.rmdir()
        return not group.exists()

    for controller in ["cpu", "memory"]:
        pattern = cgroup(run, "h*", controller)
        for group in list(pattern.parent.glob(pattern.name)):
            eventually(f"the end of {group}", lambda group=group: is_removed(group), 30)


class Disk:
    """Holds up the syncs of all that `start` starts, with a seccomp filter. strace would slow down every system call."""

    # seccomp, fsync and fdatasync.
    CALLS = (317, 74, 75) if platform.machine() == "x86_64" else (277, 82, 83)
    RECEIVE, SEND = 0xC0502100, 0xC0182101

    def __init__(self, start):
        # From the path of a file to the seconds that its sync takes.
        self.delay = lambda path: 0
        background(lambda: self.serve(start))

    def listen(self):
        """The filter binds the calling thread and its children."""
        seccomp, fsync, fdatasync = self.CALLS
        load, equals, end, allow, notify = 0x20, 0x15, 0x06, 0x7FFF0000, 0x7FC00000
        steps = [(load, 0, 0, 0), (equals, 2, 0, fsync), (equals, 1, 0, fdatasync), (end, 0, 0, allow), (end, 0, 0, notify)]
        code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
        set_filter, new_listener, uninterruptible = 1, 8, 32
        program = struct.pack("HP", len(steps), ctypes.addressof(code))
        listener = ctypes.CDLL(None).syscall(seccomp, set_filter, new_listener | uninterruptible, program)
        assert listener >= 0, "slow disks need seccomp and Linux 5.19"
        return listener

    def serve(self, start):
        listener = self.listen()

        def let_pass(call):
            with contextlib.suppress(FileNotFoundError):
                fcntl.ioctl(listener, self.SEND, bytearray(struct.pack("QqiI", call, 0, 0, 1)))

        start()
        while True:
            # The caller may have died.
            with contextlib.suppress(FileNotFoundError, InterruptedError):
                fcntl.ioctl(listener, self.RECEIVE, notice := bytearray(80))
                call, thread, file = struct.unpack_from("QI20xQ", notice)
                if seconds := self.delay(os.readlink(f"/proc/{thread}/fd/{file}")):
                    threading.Timer(seconds, let_pass, [call]).start()
                else:
                    let_pass(call)


class Wire:
    """A router that delays or drops packets. It is a tun device, because many kernels have no netem."""

    def __init__(self, delay=0, drops=lambda packet: False):
        self.delay, self.drops = delay, drops
        self.device = os.open("/dev/net/tun", os.O_RDWR)
        set_interface, bare_packets = 0x400454CA, 0x1001
        fcntl.ioctl(self.device, set_interface, struct.pack("16sH22x", b"wire", bare_packets))
        shell("""
            ip link set wire up
            echo 1 >/proc/sys/net/ipv4/ip_forward
            for file in /proc/sys/net/ipv4/conf/*/rp_filter; do echo 0 >$file; done
            ip route add default dev wire table 7
            ip rule add iif lan table 7""")
        background(self.forward)

    def carry(self, namespace, host):
        """All that is sent from this namespace to that host."""
        shell(f"ip -n {namespace} route add {host.address} via {HELPER}")

    def forward(self):
        waiting = collections.deque()
        while True:
            if select.select([self.device], [], [], max(0, waiting[0][0] - time.monotonic()) if waiting else None)[0]:
                packet = os.read(self.device, 65536)
                if not self.drops(packet):
                    waiting.append((time.monotonic() + self.delay, packet))
            while waiting and waiting[0][0] <= time.monotonic():
                os.write(self.device, waiting.popleft()[1])


class Lab:
    def __init__(self, version, has_tls, count):
        self.world = World(version, has_tls, disk="3g")
        self.world.settings = {"quota_backend_bytes": 2 << 30}
        # Shell commands that precede the start of each member.
        self.before_start = ""
        self.has_slow_disks, self.disks = False, {}
        shell(f"""
            ip address add {INNOCENT}/24 dev lan
            ip address add {CULPRIT}/24 dev lan
            mkdir /run/cgroups
            mount --rbind {CGROUPS} /run/cgroups
            ip netns add laptop
            ip link add laptop type veth peer name lan netns laptop
            ip link set laptop master lan up
            ip -n laptop address add {LAPTOP}/24 dev lan
            ip -n laptop link set lan up
            ip -n laptop link set lo up""")
        self.hosts = [self.world.new_host() for _ in range(count)]
        for host in self.hosts:
            host.run(f"mount --rbind /run/cgroups {CGROUPS}")
            host.configure(initial_cluster=",".join(f"{peer.name}={peer.url(2380)}" for peer in self.hosts))
            for controller in ["cpu", "memory"]:
                self.cgroup(host, controller).mkdir(exist_ok=True)

    def cgroup(self, host, controller):
        return cgroup(Path.cwd().name, host.alias, controller)

    def start(self, host):
        joins = "".join(f"echo $$ >{self.cgroup(host, controller)}/cgroup.procs\n" for controller in ["cpu", "memory"])
        host.run(f"{joins}{self.before_start}\nsystemctl start etcd.service")

    def start_all(self):
        for host in self.hosts:
            if self.has_slow_disks:
                self.disks[host] = Disk(lambda host=host: self.start(host))
            else:
                self.start(host)
        for host in self.hosts:
            self.world.must(host, "get", "marker")

    def processes(self, host):
        """The names of the member's processes, by pid. Its supervisor is among them."""
        names = {}
        for pid in (self.cgroup(host, "cpu") / "cgroup.procs").read_text().split():
            with contextlib.suppress(OSError):
                names[int(pid)] = Path(f"/proc/{pid}/comm").read_text().strip()
        return names

    def signal(self, host, number):
        for pid, name in self.processes(host).items():
            if name == "etcd":
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, number)

    def terms(self):
        """The leader of each term so far. The logs tell it even when the members do not answer."""
        return {int(term): host for host in self.hosts for term in re.findall(r"became leader at term (\d+)", host.log())}

    def leader(self):
        terms = self.terms()
        return terms[max(terms)]

    def fill(self, prefix, count, size):
        client = Client(self.leader(), HELPER)
        for first in range(0, count, 50):
            assert client.call("KV/Txn", puts([f"{prefix}item-{number:06}" for number in range(first, first + 50)], size))
        client.close()
