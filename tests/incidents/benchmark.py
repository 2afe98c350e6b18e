"""Measures repairs of a large database, and the same steps with etcdctl and etcdutl.

Invariant: both sides of a ratio come from one run, on the same cluster and the same disk.
"""

import os
import random
import subprocess
import time

from on_call import Operator
from world import World, eventually, shell

MIB = int(os.environ.get("MIB", "2048"))
WAIT_S = 900


def await_read(world, host):
    eventually(f"{host.name} to serve", lambda: world.etcdctl(host, "get", "marker"), WAIT_S)


def peers(world):
    return ",".join(f"{host.name}={host.url(2380)}" for host in world.hosts)


def move_aside(host):
    host.run("systemctl stop etcd.service; mv /var/lib/lab/member /var/lib/lab/old")


def replace_by_hand(world):
    first, _, host = world.hosts
    old = next(member for member in world.must(first, "member", "list")["members"] if member["name"] == host.name)
    move_aside(host)
    world.must(first, "member", "remove", f"{old['ID']:x}")
    world.must(first, "member", "add", host.name, f"--peer-urls={host.url(2380)}")
    host.configure(initial_cluster=peers(world), initial_cluster_state="existing")
    host.start()
    await_read(world, host)


def restore_by_hand(world):
    assert world.etcdctl(world.hosts[0], "snapshot", "save", "present.db", seconds=WAIT_S)
    for host in world.hosts:
        move_aside(host)
    for host in world.hosts:
        shell(f"""bin/ssh {host.alias} 'set -e; cd /var/lib/lab; cat >sent.db
            /opt/etcd/etcdutl snapshot restore sent.db --data-dir restored --name {host.name} \
                --initial-cluster {peers(world)} --initial-advertise-peer-urls {host.url(2380)} \
                --bump-revision 3000000000 --mark-compacted
            mv restored/member .; chown -R nobody member; rm sent.db' <backup.db""")
    for host in world.hosts:
        host.start()
    for host in world.hosts:
        await_read(world, host)


def timed(work):
    # Each repair keeps the old data, which would fill the disk.
    shell("find h?/data -mindepth 1 -maxdepth 1 ! -name member -exec rm -r {} +; rm -rf present.db laptop/snapshots; sync")
    # Otherwise the side that runs first would read the databases from the disk for both.
    shell("cat h?/data/member/snap/db >/dev/null")
    began = time.monotonic()
    work()
    return time.monotonic() - began


def compare(operator, command, by_hand):
    def ours():
        assert operator.run([*command.split(), "--write", *operator.naming()])[0] == 0, f"`{command}` has failed"

    def theirs():
        by_hand(operator.world)
        assert operator.world.etcdctl(operator.world.hosts[0], "endpoint", "hashkv", "--cluster", seconds=WAIT_S)

    seconds, reference = timed(ours), timed(theirs)
    return (
        f"{command}: {seconds:.0f} s, {seconds / reference:.2f} times the steps by hand, "
        f"{operator.peak_kib // 1024} MiB, at most {operator.silence:.0f} s without output"
    )


def large_cluster(program):
    world = World("3.7", has_tls=False, disk=None)
    world.settings = {"quota_backend_bytes": 8 << 30, "snapshot_count": 100, "snapshot_catchup_entries": 50}
    world.bootstrap(3)
    first, value = world.hosts[0], random.Random(1).randbytes(1 << 19).hex()
    for number in range(MIB):
        eventually("a put", lambda key=f"large{number}": world.etcdctl(first, "put", key, text=value))
    operator = Operator(program, world, random.Random(1), 3)
    operator.has_context = True
    operator.name_hosts(world.hosts)
    return world, operator


def longest_write(operator, command):
    """In milliseconds, while a command runs."""
    longest = 0
    with subprocess.Popen(command, env=operator.variables | {"TERM": "xterm"}, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL) as child:
        while child.poll() is None:
            for host in operator.world.hosts:
                began = time.monotonic()
                host.post("kv/put", key="a2V5")
                longest = max(longest, time.monotonic() - began)
                time.sleep(0.02)
    return longest * 1000


def looks(program):
    """What looking at the cluster costs a client, as the median of three runs."""
    world, operator = large_cluster(program)
    assert world.etcdctl(world.hosts[0], "compact", "--physical", str(MIB), seconds=WAIT_S)
    shell("sync")
    commands = {"nothing": ["sleep", "5"], "the UI": ["script", "-qc", f"stty rows 24 cols 80; timeout --foreground 10 {program} connect prod", "/dev/null"]}
    commands |= {words: [program, *words.split(), "prod"] for words in ["check", "report", "check --hashes"]}
    return "; ".join(f"{name}: {sorted(longest_write(operator, command) for _ in range(3))[1]:.0f} ms" for name, command in commands.items())


def run(program):
    world, operator = large_cluster(program)
    assert world.etcdctl(world.hosts[0], "snapshot", "save", "backup.db", seconds=WAIT_S)
    figures = [compare(operator, "replace cp3", replace_by_hand)]
    print(figures[0])
    figures.append(compare(operator, "restore backup.db", restore_by_hand))
    operator.name_hosts(world.hosts, "--same-cluster")
    for count in [1, 2]:
        world.hosts[-1].vanish()
        figures.append(f"check with {count} of 3 hosts dead: {timed(lambda: operator.run(['check', 'prod'])):.0f} s")
    return "; ".join(figures)
