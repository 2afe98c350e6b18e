"""The faults of an incident. Each takes the incident, and one of the original hosts that is still there.

One that hits other hosts than that returns them.
"""

import re

from world import certify, eventually, shell


def corrupt(incident, host):
    host.crash()
    with open(host.data / "member/snap/db", "r+b") as file:
        content = file.read()
        file.seek(0)
        file.write(content.replace(b"right-value", b"wrong-value"))
    host.start()
    eventually("the corrupt member", lambda: host.log().count("ready to serve") > 1)


def no_fault(incident, host):
    return []


def lower_revision(incident, host):
    """It skips writes, as etcd 3.5.0 to 3.5.2 could after a crash."""
    world, database, index = incident.world, host.data / "member/snap/db", re.compile(rb"consistent_index\0{4}.{4}", re.DOTALL)
    host.run("systemctl stop etcd.service")
    before = database.read_bytes()
    host.start()
    for number in range(5):
        world.must(host, "put", f"skipped/{number}", "x")
    host.run("systemctl stop etcd.service")
    latest = max(index.findall(database.read_bytes()))
    database.write_bytes(index.sub(lambda _: latest, before))
    host.start()
    assert "kvs" not in world.must(host, "get", "skipped/0")


def start_empty(incident, hosts, writes=None):
    """They bootstrap with their old ids, and clients write less or more than the cluster had."""
    world = incident.world
    revision = world.must(hosts[0], "get", "marker")["header"]["revision"]
    for host in world.hosts:
        host.crash()
    for host in hosts:
        host.wipe()
        host.start()
    for number in range(writes or incident.random.choice([2, revision + 40])):
        world.must(hosts[0], "put", f"fresh/{number}", "x")
    return hosts


def empty_majority(incident, host):
    start_empty(incident, [other for other in incident.world.hosts if other is not host])
    if incident.random.random() < 0.7 or incident.context == "none":
        host.start()
    return list(incident.world.hosts)


def all_empty(incident, host):
    return start_empty(incident, list(incident.world.hosts))


def restored_one(incident, host):
    incident.judge.stop_writing()
    host.crash()
    host.restore_by_hand("backup.db")


def partition(incident, host):
    rules = "type filter hook input priority 0; tcp dport 2380 drop; tcp sport 2380 drop;"
    shell(f"ip netns exec {host.alias} nft 'table inet lab {{ chain input {{ {rules} }}; }}'")
    eventually("the partition", lambda: not incident.world.serves(host))


def stalled_disk(incident, host):
    host.run(
        "setsid strace -f -qq -o /dev/null -e trace=fsync,fdatasync -e inject=fsync,fdatasync:delay_enter=900s "
        "-p $(cat /var/tmp/unit/pid) </dev/null &>/dev/null & echo $! >/var/tmp/stall.pid"
    )
    eventually("the stall", lambda: not incident.world.serves(host))


def learner(incident, host):
    incident.world.join(is_voter=False)


def interrupted_plan(incident, host):
    if incident.count > 1 and incident.random.random() < 0.6:
        words, lines = ["replace", host.name], incident.random.randint(3, 6)
    else:
        words, lines = ["replace", host.name, "--on", incident.operator.prepare_host()], incident.random.randint(2, 4)
    incident.operator.run([*words, *incident.operator.naming(), "--write"], killed_after=lines)


def half_repair(incident, host):
    world = incident.world
    other = next(peer for peer in world.hosts if peer is not host)
    (member,) = [row for row in world.must(other, "member", "list")["members"] if row.get("name") == host.name]
    host.crash()
    world.must(other, "get", "marker")
    world.must(other, "member", "remove", f"{member['ID']:x}")
    if incident.random.random() < 0.5:
        world.must(other, "member", "add", host.name, f"--peer-urls={host.url(2380)}")


def failed_join(incident, host):
    incident.world.must(host, "member", "add", "typo", f"--peer-urls={host.url(2390)}")


def no_space(incident, host):
    world = incident.world

    def has_alarm():
        return not world.etcdctl(host, "put", "large", text="x" * 500_000) and world.must(host, "alarm", "list").get("alarms")

    eventually("the alarm NOSPACE", has_alarm)


def address(incident, host):
    host.crash()
    host.move()
    host.start()


def all_addresses(incident, host):
    for step in ["crash", "move", "start"]:
        for each in incident.world.hosts:
            getattr(each, step)()
    return list(incident.world.hosts)


def expired(incident, host):
    for each in incident.world.hosts:
        certify(each.pki / "member", each.name, each.address, days=-1)
        certify(each.pki / "client", "root", each.address, days=-1)


def full_disk(incident, host):
    host.crash()
    shell(f"""
        rm -f {host.data}/member/wal/*.tmp
        mount -o remount,size=$(df -k --output=used {host.data} | tail -n 1 | tr -d ' ')k {host.data}""")
    host.start()


def dead_process(incident, host):
    host.crash()


def lost_data(incident, host):
    host.crash()
    host.wipe()
    # Without any memory of it, nothing tells a single member that has started empty from a new cluster.
    if incident.random.random() < 0.7 and (incident.count > 1 or incident.context != "none"):
        host.start()


def damaged_data(incident, host):
    host.crash()
    pattern, offset, length = incident.random.choice([("snap/db", 0, 8192), ("wal/*.wal", 200, 20)])
    for path in host.data.glob(f"member/{pattern}"):
        with open(path, "r+b") as file:
            file.seek(offset)
            file.write(b"\x55" * length)
    host.start()


def dead_host(incident, host):
    host.vanish()


def dead_majority(incident, host):
    hosts = incident.world.hosts
    dead = incident.random.sample(hosts, len(hosts) // 2 + 1)
    for each in dead:
        each.vanish()
    return dead


def dead_site(incident, host):
    for each in list(incident.world.hosts):
        each.vanish()


# These need a cluster that is whole, so an incident has at most one of them.
CHANGES = [interrupted_plan, half_repair, failed_join]
# An incident with one of these has no other fault.
ALONE = [no_fault, empty_majority, all_empty, restored_one]
# In the order in which they are applied.
ALL = [
    learner,
    no_space,
    *CHANGES,
    corrupt,
    lower_revision,
    stalled_disk,
    partition,
    address,
    all_addresses,
    expired,
    dead_process,
    lost_data,
    damaged_data,
    full_disk,
    dead_host,
    dead_majority,
    dead_site,
    *ALONE,
]


def can_combine(faults, count):
    if len(faults) > 1 and any(fault in ALONE for fault in faults):
        return False
    if sum(fault in [*CHANGES, corrupt, lower_revision] for fault in faults) > 1:
        return False
    if count == 1 and {corrupt, lower_revision, half_repair, partition, empty_majority, restored_one} & set(faults):
        return False
    # These two are made by writes.
    if no_space in faults and {lower_revision, stalled_disk} & set(faults):
        return False
    # If too few intact copies are left, nothing can show which data is wrong.
    losses = sum(fault in [lost_data, damaged_data, dead_host] for fault in faults)
    return not {corrupt, lower_revision} & set(faults) or (count - losses >= 3 and dead_majority not in faults)
